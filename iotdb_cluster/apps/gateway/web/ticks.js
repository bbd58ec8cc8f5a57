// The ticks of a time axis and their labels, as options of an axis of uPlot, which counts in seconds.

import { DAY, boundsOf, isRepeated, ofClock, ofDays, ofMonths } from "./calendar.js";
import { offsetText } from "./dom.js";

const MONTH = 30 * DAY;
const YEAR = 365 * DAY;
// By the least distance between two ticks: the label, and a second line, which shows where it differs from the last one.
// In the repeated hour, that line has the offset. Months have names, because 5/1 is January for some.
const FORMATS = [
  [12 * MONTH, "{YYYY}", ""],
  [MONTH, "{MMM}", "{YYYY}"],
  [DAY, "{D} {MMM}", "{YYYY}"],
  [6e4, "{HH}:{mm}", "{D} {MMM} {YYYY}"],
  [1e3, "{HH}:{mm}:{ss}", "{D} {MMM} {YYYY}"],
  [0, ":{ss}.{fff}", "{D} {MMM} {YYYY} {HH}:{mm}"],
];

// `distance` is the one that uPlot has chosen for the width of the axis.
function intervalOf(distance) {
  const ms = Math.max(1, Math.round(distance * 1000));
  if (ms >= YEAR) return ofMonths(12 * Math.round(ms / YEAR));
  if (ms >= MONTH) return ofMonths(Math.round(ms / MONTH));
  return ms >= DAY ? ofDays(ms / DAY) : ofClock(ms);
}

function splits(plot, axis, min, max, distance) {
  const interval = intervalOf(distance);
  const bounds = boundsOf({ from: min * 1000, to: max * 1000 }, interval);
  // Where the clock jumps, two labels could touch.
  const spaced = bounds.filter((time, at) => !at || time - bounds[at - 1] >= 0.75 * interval.ms);
  return spaced.map((time) => time / 1000).filter((seconds) => seconds >= min && seconds <= max);
}

function values(plot, ticks, axis, space, distance) {
  const { ms } = intervalOf(distance);
  const [label, context] = FORMATS.find(([least]) => ms >= least).slice(1).map((template) => uPlot.fmtDate(template));
  const dates = ticks.map((seconds) => new Date(Math.round(seconds * 1000)));
  return dates.map((date, at) => {
    const offset = ms < DAY && isRepeated(date.getTime()) ? offsetText(date.getTime()) : "";
    // Only the first label of a year names it, so that dates fit side by side.
    const isSameYear = at > 0 && ms < DAY && dates[at - 1].getFullYear() === date.getFullYear();
    const changed = at > 0 && context(dates[at - 1]) === context(date) ? "" : context(date).replace(isSameYear ? / \d{4}/ : "", "");
    return `${label(date)}\n${offset || changed}`.trim();
  });
}

export const TIME_TICKS = { splits, values };
