// The limits of a value axis that the user has set: {min, max}. An end that is null follows the values.

import { h } from "./dom.js";

export const AUTOMATIC = { min: null, max: null };
export const isManual = ({ min, max }) => min !== null || max !== null;

// Returns null unless both strings are empty or numbers, in ascending order.
function parseLimits(...texts) {
  const [min, max] = texts.map((text) => (text === "" ? null : Number(text)));
  if (!Number.isFinite((max ?? 0) - (min ?? 0))) return null;
  return min === null || max === null || min < max ? { min, max } : null;
}

// In the address, the limits precede the path of their series, as in 15:30:root.plant.hall.temperature.
export const limitsText = ({ min, max }, path) => `${min ?? ""}:${max ?? ""}:${path}`;

export function limitsIn(texts, path) {
  const parts = texts.map((text) => text.split(":")).find(([, , ...rest]) => rest.join(":") === path);
  return (parts && parseLimits(parts[0], parts[1])) ?? AUTOMATIC;
}

// The least and the greatest value that an axis with these limits must show.
export function limitedExtent({ low, high }, { min, max }) {
  if (min === null && max === null) return { low, high };
  // If all values lie beyond the only limit, the axis still needs a length.
  const length = Math.abs(min ?? max) || 1;
  return { low: min ?? (low < max ? low : max - length), high: max ?? (high > min ? high : min + length) };
}

// The scale of uPlot for the lines of a panel. If several lines have limits, the widest apply.
export function scaleOf(lines) {
  const widest = (end, pick) => {
    const given = lines.map(({ limits }) => limits[end]).filter((limit) => limit !== null);
    return given.length ? pick(...given) : null;
  };
  const extent = { low: Math.min(...lines.map(({ low }) => low)), high: Math.max(...lines.map(({ high }) => high)) };
  const limits = { min: widest("min", Math.min), max: widest("max", Math.max) };
  // The minimum of one line may contradict the maximum of another.
  if (!isManual(limits) || (limits.min ?? -Infinity) >= (limits.max ?? Infinity)) return {};
  const { low, high } = limitedExtent(extent, limits);
  const [paddedLow, paddedHigh] = uPlot.rangeNum(low, high, 0.1, true);
  return { range: [limits.min ?? paddedLow, limits.max ?? paddedHigh] };
}

// `onDone` gets the new limits, or the old ones if the user presses Escape.
export function limitsForm(label, limits, onDone) {
  const field = (name, value) => h("input", { type: "number", step: "any", "aria-label": name, placeholder: "automatic", value });
  const min = field("Minimum", limits.min);
  const max = field("Maximum", limits.max);
  const problem = h("p", { class: "problem", role: "alert" });

  function onsubmit(event) {
    event.preventDefault();
    const typed = parseLimits(min.value, max.value);
    if (typed) onDone(typed);
    else problem.textContent = `An axis cannot go from ${min.value} to ${max.value}. Enter a minimum below the maximum, or leave one empty.`;
  }

  return h("form", { class: "bar limits", onsubmit, onkeydown: (event) => event.key === "Escape" && onDone(limits) },
    h("span", {}, `Axis of ${label}`), min, "to", max,
    h("button", { class: "primary" }, "Apply"),
    h("button", { type: "button", onclick: () => onDone(AUTOMATIC) }, "Automatic"),
    problem);
}
