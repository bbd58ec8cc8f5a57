// Creates elements without parsing HTML, so that names and values from the database are always plain text.

import { isRepeated, offsetAt } from "./calendar.js";

export function h(tag, properties = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(properties)) {
    if (value === undefined || value === null || value === false) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (name === "class") element.className = value;
    else if (name === "style") Object.entries(value).forEach(([key, text]) => element.style.setProperty(key, text));
    else if (name in element && name !== "list") element[name] = value;
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children.flat().filter((child) => child !== null && child !== undefined && child !== false));
  return element;
}

// Replaces what is in `place`. The focus stays on the element with the same name, or else at the same position, so that
// people who use the keyboard keep their place when a page draws itself again.
export function redraw(place, ...children) {
  const buttons = () => [...place.querySelectorAll("button")];
  const nameOf = (button) => button.dataset.key ?? button.getAttribute("aria-label") ?? button.textContent;
  const before = buttons().indexOf(document.activeElement);
  const name = before < 0 ? null : nameOf(document.activeElement);
  place.replaceChildren(...children.filter(Boolean));
  if (before < 0) return;
  const now = buttons();
  (now.find((button) => nameOf(button) === name) ?? now[Math.min(before, now.length - 1)])?.focus({ preventScroll: true });
}

// Replaces what is in `place`, and selects the same text again, so that it can be copied from a page that refreshes itself.
export function replaceKeepingSelection(place, ...children) {
  const selection = getSelection();
  const range = selection.rangeCount && !selection.isCollapsed ? selection.getRangeAt(0) : null;
  if (!range || !place.contains(range.commonAncestorContainer)) return place.replaceChildren(...children);
  const text = String(range);
  const before = new Range();
  before.setStart(place, 0);
  before.setEnd(range.startContainer, range.startOffset);
  const oldStart = String(before).length;
  place.replaceChildren(...children);
  const starts = [place.textContent.lastIndexOf(text, oldStart), place.textContent.indexOf(text, oldStart)].filter((at) => at >= 0);
  const [start] = starts.sort((a, b) => Math.abs(a - oldStart) - Math.abs(b - oldStart));
  if (text && start !== undefined) selection.setBaseAndExtent(...textPosition(place, start), ...textPosition(place, start + text.length));
}

// The text node and the offset within it that lie so many characters into `place`.
function textPosition(place, characters) {
  const walker = document.createTreeWalker(place, NodeFilter.SHOW_TEXT);
  let left = characters;
  while (walker.nextNode().length < left) left -= walker.currentNode.length;
  return [walker.currentNode, left];
}

// The three states of anything that has nothing to show.
export const loading = (text = "Loading") => h("p", { class: "state loading" }, h("i", { class: "spinner" }), `${text} …`);
export const empty = (...children) => h("p", { class: "state empty" }, ...children);
export const failed = (error, retry) => h("div", { class: "state failed", role: "alert" }, h("p", {}, error.message), retry && h("button", { onclick: retry }, "Try again"));

// The bar beside a page. On a phone, it shows its content only after a click on its title.
export function sideBar(title, content, onToggle) {
  const toggle = () => {
    opener.ariaExpanded = String(opener.ariaExpanded !== "true");
    onToggle?.();
  };
  const opener = h("button", { class: "opener", "aria-expanded": "false", onclick: toggle }, icon("tree"), h("span", {}, title), icon("right"));
  return h("aside", {}, opener, content);
}

// Calls `action` once the calls have paused for `ms`.
export function debounced(action, ms) {
  let timer;
  return Object.assign(() => { clearTimeout(timer); timer = setTimeout(action, ms); }, { cancel: () => clearTimeout(timer) });
}

// Makes a listener for a button that starts and stops work. The second click of a double click would undo the first.
export const singleClick = (action) => (event) => event.detail > 1 || action();

const ICONS = {
  data: "M3 17l5-9 4 6 3-4 6 8",
  sql: "M5 7l4 5-4 5M12 17h7",
  import: "M12 16V5M7 10l5-5 5 5M4 20h16",
  download: "M12 4v11M7 10l5 5 5-5M4 20h16",
  cluster: "M12 3l8 4.5v9L12 21l-8-4.5v-9zM12 12l8-4.5M12 12v9M12 12L4 7.5",
  admin: "M9 4h6v3H9zM9 5H5v16h14V5h-4M9 14l2 2 4-4",
  theme: "M20 14.5A8 8 0 019.5 4 8 8 0 1020 14.5z",
  leave: "M14 4h5v16h-5M4 12h11M8 8l-4 4 4 4",
  left: "M15 5l-7 7 7 7",
  right: "M9 5l7 7-7 7",
  plus: "M12 5v14M5 12h14",
  minus: "M5 12h14",
  close: "M6 6l12 12M18 6L6 18",
  tree: "M4 6h16M8 12h12M8 18h12",
};

export function icon(name) {
  const svg = document.createElementNS("http://www.w3.org/2000/svg", "svg");
  svg.setAttribute("viewBox", "0 0 24 24");
  svg.setAttribute("aria-hidden", "true");
  const path = document.createElementNS("http://www.w3.org/2000/svg", "path");
  path.setAttribute("d", ICONS[name]);
  svg.append(path);
  return svg;
}

export const isNumber = (value) => typeof value === "number" || typeof value === "bigint";

// A number with at most EXACT_DIGITS digits was probably measured, so it is shown in full. A longer one was probably computed.
const EXACT_DIGITS = 10;
const LEAST_DIGITS = 5;
const DOUBLE_DIGITS = 17;

// Writes a number for people. A long number is rounded, but keeps enough digits to show a `difference` with two of them.
export function number(value, difference = Infinity) {
  if (value === null || value === undefined) return "–";
  if (typeof value === "bigint") return value.toLocaleString("en");
  if (!Number.isFinite(value)) return String(value);
  const isGrouped = Math.abs(value) >= 10000 && Math.abs(value) < 1e18;
  const exponentOf = (amount) => Math.floor(Math.log10(Math.abs(amount)));
  const digitsFor = (step) => Math.min(DOUBLE_DIGITS, Math.max(LEAST_DIGITS, exponentOf(value) - exponentOf(step) + 2));
  const isShort = Number(value.toPrecision(EXACT_DIGITS)) === value;
  const rounded = isShort ? value : Number(value.toPrecision(digitsFor(isGrouped ? Math.min(1, difference) : difference)));
  return isGrouped ? rounded.toLocaleString("en", { maximumFractionDigits: DOUBLE_DIGITS }) : String(rounded);
}

// Writes numbers that are read side by side, with enough digits to tell them apart. If all are equal, they keep every digit.
export function numbersApart(values) {
  const distinct = [...new Set(values.filter(isNumber).map(Number).filter(Number.isFinite))].sort((a, b) => a - b);
  const difference = distinct.length > 1 ? Math.min(...distinct.slice(1).map((value, at) => value - distinct[at])) : 0;
  return values.map((value) => number(value, difference));
}

// Writes a minimum, a mean and a maximum. Rounding errors can put the mean of a constant beside it, which must not show.
export function statistics(min, mean, max) {
  const bounded = [min, mean, max].every(isNumber) ? (mean < min ? min : mean > max ? max : mean) : mean;
  return numbersApart([min, bounded, max]);
}

export const counted = (count, one, many = `${one}s`) => `${count.toLocaleString("en")} ${count === 1 ? one : many}`;

// Writes a size as `size_text` does for the commands, in steps of 1,024.
export function bytes(value) {
  if (value < 1024) return counted(value, "byte");
  const units = ["kB", "MB", "GB", "TB"];
  let size = value / 1024;
  while (Number(size.toFixed(1)) >= 1024 && units.length > 1) {
    size /= 1024;
    units.shift();
  }
  return `${size.toLocaleString("en", { minimumFractionDigits: 1, maximumFractionDigits: 1 })} ${units[0]}`;
}

const pad = (value, width = 2) => String(value).padStart(width, "0");

// The offset of the browser's zone from UTC at a time, such as "+02:00".
export function offsetText(ms) {
  const offset = offsetAt(ms);
  return `${offset < 0 ? "-" : "+"}${new Date(Math.abs(offset)).toISOString().slice(11, 16)}`;
}

// A time for people. It has its offset if the clock shows it twice. `ns` is a BigInt, because a number would round it.
export function time(ns) {
  const ms = Number(ns / 1000000n);
  return localTime(ns) + (isRepeated(ms) ? offsetText(ms) : "");
}

// The same for a time in ISO 8601 that is in the browser's zone already.
export const isoTime = (text) => text.replace(/T([\d:.]+)(Z|[+-][\d:]+)?$/, (_, clock, offset = "") => ` ${clock}${isRepeated(Date.parse(text)) ? offset : ""}`);

export function localTime(ns) {
  const fraction = ((ns % 1000000000n) + 1000000000n) % 1000000000n;
  const date = new Date(Number((ns - fraction) / 1000000n));
  if (Number.isNaN(date.getTime())) return `${ns} ns`;
  const day = `${pad(date.getFullYear(), 4)}-${pad(date.getMonth() + 1)}-${pad(date.getDate())}`;
  const clock = `${pad(date.getHours())}:${pad(date.getMinutes())}:${pad(date.getSeconds())}`;
  return `${day} ${clock}${fraction ? `.${pad(fraction, 9).replace(/(000)+$/, "")}` : ""}`;
}

// A DATE is stored as a number such as 20240131.
export const day = (value) => pad(value, 8).replace(/(\d\d)(\d\d)$/, "-$1-$2");

const DURATION_UNITS = [["y", 31536e3], ["d", 86400], ["h", 3600], ["min", 60]];

// A rough duration, such as "90 s" or "3 h".
export function duration(seconds) {
  const [unit, length] = DURATION_UNITS.find(([, each]) => seconds >= 2 * each) ?? ["s", 1];
  return `${Math.floor(seconds / length)} ${unit}`;
}

export function ago(ns) {
  const seconds = Math.round((Date.now() - Number(ns) / 1e6) / 1000);
  if (seconds < -1) return time(ns);
  return seconds < 2 ? "now" : `${duration(seconds)} ago`;
}
