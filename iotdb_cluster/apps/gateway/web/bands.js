// Draws a track of strings or booleans as a band of states. chart.js describes tracks.

import { withoutOutages } from "./outages.js";

// Common states get the colours that operators expect. The others get colours that mean nothing.
const GREY = "#8d99a6";
const KNOWN_STATES = [[/^(run|running|ok|on|good)$/i, "#2fa56f"], [/^(fault|error|alarm|failed|bad)$/i, "#e2513c"], [/^(idle|off|stop|stopped|false)$/i, GREY]];
const STATE_COLORS = ["#5b7be2", "#d9a01f", "#a163d1", "#2fa3cf", "#d45a93", "#a9825a", "#4b5fa8", "#c9b458"];
// A state is drawn at least this many pixels wide.
export const LEAST_STATE_WIDTH = 3;
const LANES_MAX = 4;

// The bands of one chart. A state has the same colour in all of them.
export class Bands {
  constructor() {
    this.stateColors = new Map();
  }

  stateColor(track, state) {
    if (state === true) return track.color;
    const known = KNOWN_STATES.find(([names]) => names.test(state));
    if (known) return known[1];
    if (!this.stateColors.has(state)) this.stateColors.set(state, STATE_COLORS[this.stateColors.size % STATE_COLORS.length]);
    return this.stateColors.get(state);
  }

  // The states that a band shows, each with its colour. A narrow run has no room for its name.
  statesOf(track, range) {
    const states = new Set(runsOf(track, range).map(({ state }) => state));
    return [...states].map((state) => ({ text: String(state), color: this.stateColor(track, state) }));
  }

  // The data, series and drawing hook of a band for uPlot.
  panel(track, range, font, textColor) {
    const draw = (plot) => {
      const { ctx, bbox } = plot;
      const x = (seconds) => Math.max(bbox.left, Math.min(bbox.left + bbox.width, Math.round(plot.valToPos(seconds, "x", true))));
      const all = runsOf(track, range).map((each) => ({ ...each, left: x(each.from), width: x(each.to) - x(each.from) }));
      ctx.save();
      Object.assign(ctx, { font: font.replace("12", 12 * uPlot.pxRatio), textAlign: "left", textBaseline: "middle" });
      const leastWidth = LEAST_STATE_WIDTH * uPlot.pxRatio;
      for (const { state, left, width, isAssumed, lane = 0, lanes = 1 } of inDrawingOrder(withLanes(all, leastWidth), ({ width }) => width <= leastWidth)) {
        if (isAssumed && width <= leastWidth) continue;
        const color = this.stateColor(track, state);
        const height = bbox.height / lanes;
        const box = [left, bbox.top + lane * height, Math.max(leastWidth, width - uPlot.pxRatio), height];
        ctx.fillStyle = color + (isAssumed ? "22" : color === GREY ? "44" : width < 6 ? "" : "99");
        // The colours are translucent, so a short "off" would vanish on top of a long "on".
        ctx.clearRect(...box);
        ctx.fillRect(...box);
        ctx.fillStyle = textColor;
        if (!isAssumed && width > 20) ctx.fillText(fitted(ctx, String(state), width - 10 * uPlot.pxRatio), left + 5 * uPlot.pxRatio, bbox.top + bbox.height / 2 + 1);
      }
      ctx.restore();
    };
    return { data: [[range.from / 1000, range.to / 1000], [null, null]], series: [{}], draw };
  }

  // What the tip says of a moment, or null. Each state counts as at least `shortest` seconds long.
  tipAt(track, range, moment, shortest) {
    const run = runAt(runsOf(track, range), moment, shortest);
    if (run) return { color: this.stateColor(track, run.state), text: String(run.state), note: run.isAssumed ? "last known" : "" };
    const isOutage = track.outages.some(({ from, to }) => from < moment * 1000 && moment * 1000 < to);
    return isOutage ? { color: GREY, text: "no points", note: "" } : null;
  }
}

// The text, or its beginning if that still says something, within a width.
function fitted(ctx, text, width) {
  const length = Math.floor((text.length * width) / ctx.measureText(text).width);
  return length >= text.length ? text : length > 8 ? `${text.slice(0, length - 3)}…` : "";
}

// Adjacent short runs would cover each other, and a switch that chatters would look steady. So their states share the height.
function withLanes(runs, leastWidth) {
  const isShort = (run) => run !== undefined && !run.isAssumed && run.width <= leastWidth;
  const isCrowded = (run, at) => isShort(run) && [runs[at - 1], runs[at + 1]].some((other) => isShort(other) && Math.abs(other.left - run.left) <= leastWidth);
  const states = [...new Set(runs.filter(isCrowded).map(({ state }) => state))].sort().reverse();
  const lanes = Math.min(LANES_MAX, states.length);
  const laneOf = new Map(states.map((state, at) => [state, at % lanes]));
  return runs.map((run, at) => (isCrowded(run, at) ? { ...run, lane: laneOf.get(run.state), lanes } : run));
}

// Short runs are drawn wider than they are, so they come after the long ones. Among them, the rarest state comes last.
function inDrawingOrder(runs, isShort) {
  const durations = new Map();
  runs.forEach(({ state, from, to }) => durations.set(state, (durations.get(state) ?? 0) + to - from));
  return runs.toSorted((a, b) => isShort(a) - isShort(b) || durations.get(b.state) - durations.get(a.state));
}

// The run that shows at a moment, if each is drawn at least `shortest` seconds long.
function runAt(runs, moment, shortest) {
  const ordered = inDrawingOrder(runs, ({ from, to }) => to - from < shortest);
  const shown = ordered.findLast(({ from, to, isAssumed }) => from <= moment && moment < Math.max(to, isAssumed ? to : from + shortest));
  return shown ?? runs.findLast(({ to }) => to === moment);
}

// The periods of equal state, in seconds, without the outages. After the last point of the series, its state is only assumed.
function runsOf(track, range) {
  const runs = [];
  const add = (from, state) => {
    if (state === null || state === runs.at(-1)?.state) return;
    if (runs.length) runs.at(-1).to = from;
    runs.push({ from, state });
  };
  add(range.from / 1000, track.before ?? null);
  track.values.forEach((state, at) => add(track.seconds[at], state));
  const final = runs.at(-1);
  if (!final) return runs;
  final.to = Math.max(final.from, (track.last ?? range.to) / 1000);
  final.isAssumed = track.last < range.from;
  final.endsWithPoint = final.to <= range.to / 1000;
  runs.push({ from: final.to, to: Math.max(final.to, Date.now() / 1000), state: final.state, isAssumed: true });
  return withoutOutages(runs, track.outages.map(({ from, to }) => ({ from: from / 1000, to: to / 1000 }))).filter(({ from }) => from <= range.to / 1000);
}
