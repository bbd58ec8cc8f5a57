// A time range, and the bar that changes it. Each end is a number of milliseconds, or a string such as "now-6h".

import { DAY, changeBetween, offsetAt } from "./calendar.js";
import { h, icon, time } from "./dom.js";

const UNITS = { s: 1e3, m: 6e4, min: 6e4, h: 36e5, d: 864e5, w: 6048e5, y: 31536e6 };
const RELATIVE = /^now(?:-(\d{1,9})(s|m|min|h|d|w|y))?$/;
// In Grafana, a capital M means months.
const MAYBE_MONTHS = /\d\s*M\s*$/;
const ABSOLUTE = /^(\d{4})-(\d\d?)-(\d\d?)(?:[ T](\d\d?):(\d\d)(?::(\d\d)(?:\.(\d{1,3}))?)?)?(Z|[+-]\d\d:\d\d)?$/i;
const PRESETS = [["15 min", "15m"], ["1 h", "1h"], ["6 h", "6h"], ["24 h", "24h"], ["7 d", "7d"], ["30 d", "30d"], ["1 y", "1y"]];
const STEPS = [["left", "Earlier", -0.5, -0.5], ["minus", "Zoom out", -0.5, 0.5], ["plus", "Zoom in", 0.25, -0.25], ["right", "Later", 0.5, 0.5]];
// Nanoseconds since 1970 fit into 64 bits only within these milliseconds.
const LIMIT_MS = 9e12;
// Smaller differences come from historical offsets with seconds, which browsers round.
const LEAST_JUMP_MS = 6e4;
const PLAIN_TIME_LENGTH = "2024-03-04 08:00:00".length;

// Reads an end as users and addresses write it; null if it is none. A time without an offset is local.
// A local time that the clocks skip stands for the moment at which they jump.
export function parseEnd(text) {
  if (MAYBE_MONTHS.test(text)) return null;
  const relative = text.replace(/\s/g, "").toLowerCase();
  if (RELATIVE.test(relative)) return relative;
  const found = ABSOLUTE.exec(text.trim());
  if (!found) return null;
  const [year, ...rest] = found.slice(1, 7);
  const [month, day, hour, minute, second] = rest.map((part) => (part ?? "").padStart(2, "0"));
  // JavaScript would read 31 April as 1 May.
  if (new Date(`${year}-${month}-${day}T00:00Z`).getUTCDate() !== Number(day)) return null;
  const clock = `${year}-${month}-${day}T${hour}:${minute}:${second}.${(found[7] ?? "").padEnd(3, "0")}`;
  const ms = Date.parse(clock + (found[8]?.toUpperCase() ?? ""));
  if (Number.isNaN(ms)) return null;
  const isSkipped = !found[8] && ms + offsetAt(ms) - Date.parse(`${clock}Z`) >= LEAST_JUMP_MS;
  return isSkipped ? changeBetween(ms - DAY, ms) : ms;
}

// An end for the address. It is in UTC, so that a link shows the same points in every time zone.
export const endText = (end) => (typeof end === "string" ? end : new Date(end).toISOString().replace(".000", ""));
export const endSql = (end) => (typeof end === "string" ? end.replace("now", "now()").replace("-", " - ").replace("min", "m").replace(/(\d+)y/, (_, years) => `${365 * years}d`) : endText(end).replace("Z", "+00:00"));
export const isLive = (range) => typeof range.to === "string";
const bounded = (ms) => Math.max(-LIMIT_MS, Math.min(LIMIT_MS, ms));
export const between = (from, to) => ({ from: bounded(Math.floor(from)), to: bounded(Math.max(Math.ceil(to), Math.floor(from) + 2)) });

// Both ends in milliseconds, as of now.
export function resolve(range) {
  const now = Date.now();
  const ms = (end) => {
    if (typeof end !== "string") return bounded(end);
    const [, count, unit] = RELATIVE.exec(end);
    return bounded(now - (count ? count * UNITS[unit] : 0));
  };
  return { from: ms(range.from), to: ms(range.to) };
}

export function rangeBar({ onRange, onAll }) {
  let range = null;
  const shown = (end) => (typeof end === "string" ? end : time(BigInt(end) * 1000000n));
  const problem = h("p", { class: "problem", role: "alert" });
  const inputs = Object.fromEntries([["from", "From"], ["to", "To"]].map(([end, label]) => [end, h("input", {
    "aria-label": label, placeholder: label, spellcheck: "false", autocapitalize: "off", enterKeyHint: "go", title: "2024-03-04 08:00, now or now-6h",
    onkeydown: (event) => event.key === "Enter" && apply(),
  })]));

  function apply() {
    const typed = {};
    for (const [end, input] of Object.entries(inputs)) {
      typed[end] = parseEnd(input.value);
      input.ariaInvalid = String(typed[end] === null);
    }
    const wrong = Object.keys(typed).find((end) => typed[end] === null);
    if (wrong && MAYBE_MONTHS.test(inputs[wrong].value)) problem.textContent = `“${inputs[wrong].value}” could mean minutes or months. Write now-1min or now-30d.`;
    else if (wrong) problem.textContent = `“${inputs[wrong].value}” is not a time. Write 2024-03-04 08:00, now or now-6h.`;
    else if (typed.from === typed.to && offsetAt(typed.from - 1) < offsetAt(typed.from)) problem.textContent = "This range is empty, because the clocks skip that hour.";
    else if (resolve(typed).from >= resolve(typed).to) problem.textContent = "The range must begin before it ends.";
    else if (typed.from !== range?.from || typed.to !== range?.to) onRange(typed);
    else problem.textContent = "";
  }

  const presets = PRESETS.map(([text, length]) => h("button", { value: `now-${length}`, onclick: () => onRange({ from: `now-${length}`, to: "now" }) }, text));
  const steps = STEPS.map(([name, title, before, after]) => h("button", {
    title, "aria-label": title,
    onclick: () => { const { from, to } = resolve(range); onRange(between(from + before * (to - from), to + after * (to - from))); },
  }, icon(name)));
  const ends = h("div", { class: "ends", onfocusout: (event) => { if (!ends.contains(event.relatedTarget) && inputs.from.value && inputs.to.value) apply(); } }, inputs.from, h("span", {}, "–"), inputs.to);
  return {
    element: h("div", { class: "ranges", role: "group", "aria-label": "Range" },
      h("div", { class: "presets" }, presets, h("button", { onclick: onAll }, "All")), ends, h("div", { class: "steps" }, steps), problem),
    // Why the typed range is not the chosen one, or an empty string.
    get problem() { return problem.textContent; },
    show(chosen) {
      range = chosen;
      problem.textContent = "";
      for (const [end, input] of Object.entries(inputs)) {
        Object.assign(input, { value: range ? shown(range[end]) : "", ariaInvalid: "false" });
        input.style.setProperty("--characters", input.value.length);
        input.classList.toggle("long", input.value.length > PLAIN_TIME_LENGTH);
      }
      presets.forEach((button) => { button.ariaPressed = String(range?.to === "now" && range.from === button.value); });
      steps.forEach((button) => { button.disabled = !range; });
    },
  };
}
