// A chart of tracks over one time axis. Numbers are lines, and share a panel if they have one unit and a similar magnitude.
// Strings and booleans are bands of states.
//
// A track has `label`, `color`, `times` in the cluster's unit, `values`, and the `outages` at which it breaks. A line may
// have a `unit` and the `limits` of its axis, and a line of means has `least` and `greatest`.
// A band has `isStates`, and a line of steps has `isHeld`. Both may have the value `before` their first point, and the
// `last` time at which their value is known. Steps that are `isAssumed` only continue a value from the time `since`.

import { ZONE, toMs, toNs } from "./api.js";
import { AUTOMATIC, limitedExtent, scaleOf } from "./axis.js";
import { Bands, LEAST_STATE_WIDTH } from "./bands.js";
import { h, number, statistics, time } from "./dom.js";
import { TIME_TICKS } from "./ticks.js";

export const COLORS = ["#0e9f8e", "#e26d5a", "#5b7be2", "#d9a01f", "#a163d1", "#2fa3cf", "#7d9c2c", "#d45a93"];
// A line needs this share of its panel's height. Series of one name are meant to be compared, so they need less.
const LEAST_SHARE = 0.2;
const LEAST_SHARE_OF_SAME_NAME = 0.02;
// With this mode of uPlot.join, a gap in a line also covers the times that only other lines have.
const NULL_EXPAND = 2;
const DOTS_MAX = 60;
const STATES_IN_KEY_MAX = 8;
// A finger that moves less than so many pixels has tapped.
const LEAST_SWIPE = 12;
const BAND_HEIGHT = 26;
const TIME_AXIS_HEIGHT = 40;
const FONT = "12px system-ui, sans-serif";
// A label is centred on its time, so half of the last one may lie beyond the plot.
const TIME_LABEL_WIDTH = 68;
// The axis of values is as wide as its widest label and this margin, but not narrower than LEAST_INDENT.
const VALUE_LABEL_MARGIN = 14;
const LEAST_INDENT = 37;
// Further digits of a label would only show the rounding errors of its position.
const TICK_DIGITS = 15;

// uPlot takes neither BigInt nor NaN. The tip shows the exact value.
const finite = (column) => column.map((value) => (value !== null && Number.isFinite(Number(value)) ? Number(value) : null));
const cssColor = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
const dot = (color) => h("i", { class: "dot", style: { background: color } });
const ruler = Object.assign(document.createElement("canvas").getContext("2d"), { font: FONT });

function tick(value) {
  const size = Math.abs(value);
  if (size >= 1e12 || (size && size < 1e-6)) return Number(value.toPrecision(TICK_DIGITS)).toExponential();
  return value.toLocaleString("en", { maximumSignificantDigits: TICK_DIGITS, useGrouping: size >= 10000, signDisplay: "negative" });
}

export class Chart {
  // `heightAround` gives the pixels that the rest of the page needs beside so many tracks.
  constructor({ onRange, heightAround, signal }) {
    this.onRange = onRange;
    this.heightAround = heightAround;
    this.plots = [];
    this.bands = new Bands();
    this.panels = h("div", {});
    this.tip = h("div", { class: "tip", hidden: true });
    this.element = h("div", { class: "plot", onmouseleave: () => { this.tip.hidden = true; } }, this.panels, this.tip);
    const watcher = new ResizeObserver(() => this.plots.length && this.plots[0].width !== this.width && requestAnimationFrame(() => this.draw()));
    watcher.observe(this.element);
    addEventListener("theme", () => this.draw(), { signal });
    // The timeout lets the plot end its selection first.
    for (const name of ["pointerup", "pointercancel"]) addEventListener(name, () => setTimeout(() => this.isOutdated && this.draw()), { signal });
    signal.addEventListener("abort", () => { watcher.disconnect(); this.clear(); });
  }

  get width() { return Math.max(200, Math.floor(this.element.clientWidth || 800)); }

  // Shows `content` instead of a chart.
  clear(...content) {
    this.plots.splice(0).forEach((plot) => plot.destroy());
    this.shown = null;
    this.tip.hidden = true;
    this.panels.replaceChildren(...content);
  }

  show(tracks, range, isOneAxis = false) {
    this.shown = { range, isOneAxis, tracks: tracks.map((track) => prepared(track, range)) };
    // A new drawing would end the selection, so it waits for the end of the drag.
    this.isOutdated = true;
    if (!this.plots.some((plot) => plot.select.width)) this.draw();
  }

  draw() {
    this.isOutdated = false;
    const { shown } = this;
    if (!shown) return;
    const lines = shown.tracks.filter((track) => !track.isStates);
    const bands = shown.tracks.filter((track) => track.isStates);
    const groups = shown.isOneAxis && lines.length ? [lines] : byMagnitude(lines);
    const room = innerWidth > 800 ? innerHeight - this.heightAround(shown.tracks.length) - 52 * bands.length : 300;
    const height = Math.round(Math.max(130, Math.min(420, room / groups.length - 26)));
    const panels = [
      ...groups.map((tracks) => [tracks, height, linePanel(tracks)]),
      ...bands.map((track) => [[track], BAND_HEIGHT, this.bands.panel(track, shown.range, FONT, cssColor("--text"))]),
    ];
    // The page must not shrink while the panels are replaced, or it would scroll.
    this.element.style.minHeight = `${this.element.clientHeight}px`;
    this.clear();
    this.shown = shown;
    this.setIndent(LEAST_INDENT);
    panels.forEach((panel, at) => this.addPanel(...panel, at === panels.length - 1));
    this.element.style.minHeight = "";
  }

  // Sets the width left of the plots. All panels share it, so that their times line up.
  setIndent(pixels) {
    this.indent = pixels;
    this.element.style.setProperty("--indent", `${pixels}px`);
  }

  // Returns the labels for the ticks of an axis of values, and widens all panels if a label would not fit.
  fittedLabels(ticks) {
    const labels = ticks.map(tick);
    const needed = Math.ceil(Math.max(...labels.map((label) => ruler.measureText(label).width))) + VALUE_LABEL_MARGIN;
    if (needed > this.indent) {
      this.setIndent(needed);
      // uPlot is in the middle of a drawing here. The second one still comes before the browser paints.
      queueMicrotask(() => this.plots.forEach((plot) => plot.redraw(true, true)));
    }
    return labels;
  }

  addPanel(tracks, height, { data, series, bands, draw }, hasTimeAxis) {
    const { range } = this.shown;
    const [{ isStates, isSampled, mayHideStates }] = tracks;
    const keys = tracks.map((track) => h("span", {}, dot(track.color), track.label));
    const assumed = tracks.filter(({ isAssumed }) => isAssumed).map(({ before, since }) => h("small", {}, `dashed: last value ${number(before, 0)}, from ${time(toNs(since))}`));
    const states = isStates ? this.bands.statesOf(tracks[0], range) : [];
    const units = new Set(tracks.map(({ unit }) => unit).filter(Boolean));
    const scale = isStates ? { range: [0, 1] } : scaleOf(tracks);
    const isCutOff = !isStates && "range" in scale && tracks.some(({ extent }) => extent.low < scale.range[0] || extent.high > scale.range[1]);
    const place = h("div", { class: isStates ? "panel band" : "panel" },
      h("div", { class: "head" },
        h("span", { class: "unit" }, isStates ? "" : [...units].join(", ")),
        h("div", { class: "keys" }, keys, assumed,
          isSampled && h("small", {}, mayHideStates ? "brief states may be missing: zoom in to see every change" : "zoom in to see every change at its exact time"),
          isCutOff && h("small", {}, "some values lie beyond the axis")),
        states.length <= STATES_IN_KEY_MAX && h("div", { class: "states" }, states.map(({ color, text }) => h("small", {}, dot(color), text))),
        !this.plots.length && h("small", { class: "zone", title: "The time zone of this browser" }, ZONE)));
    this.panels.append(place);
    const axis = { stroke: cssColor("--muted"), grid: { show: !isStates, stroke: cssColor("--line"), width: 1 }, ticks: { show: false }, font: FONT };
    // The marker of the cursor jumps to the nearest point, which may not be the one that holds.
    const marker = tracks.some(({ isHeld }) => isHeld) ? { show: false } : { size: 7 };
    const padding = isStates ? 0 : 7;
    const plot = new uPlot({
      width: this.width, height: height + (hasTimeAxis ? TIME_AXIS_HEIGHT : 0), series: [{}, ...series], bands,
      // A band has no axis of values, and neither has a panel without points.
      padding: [padding, TIME_LABEL_WIDTH / 2, hasTimeAxis ? 0 : padding, (_, side, hasAxis) => (hasAxis[side] ? 0 : this.indent)],
      legend: { show: false },
      scales: { x: { range: [range.from / 1000, range.to / 1000] }, y: scale },
      axes: [
        { ...axis, ...TIME_TICKS, space: TIME_LABEL_WIDTH, size: hasTimeAxis ? TIME_AXIS_HEIGHT : 0, values: hasTimeAxis ? TIME_TICKS.values : (_, ticks) => ticks.map(() => "") },
        { ...axis, show: !isStates, size: () => this.indent, space: 26, values: (_, ticks) => this.fittedLabels(ticks) },
      ],
      cursor: { y: false, drag: { x: true, y: false, setScale: false }, points: marker, sync: { key: "chart", filters: { pub: (type) => type === "mousemove" } } },
      hooks: {
        draw: draw ? [draw] : [],
        setSelect: [() => {
          const { left, width } = plot.select;
          plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
          if (width >= 4) this.onRange(...[left, left + width].map((at) => plot.posToVal(at, "x") * 1000));
        }],
      },
    }, data, place);
    plot.over.addEventListener("mousemove", (event) => this.showTip(plot, tracks, event));
    selectByTouch(plot);
    this.plots.push(plot);
  }

  // The values at the point of any line that is nearest to the pointer, and the states and held values at that time.
  // Over a band or steps, the time is that of the pointer.
  showTip(plot, panelTracks, event) {
    const { tracks } = this.shown;
    const pointer = plot.posToVal(event.clientX - plot.over.getBoundingClientRect().left, "x");
    const lines = tracks.filter((track) => !track.isStates && !track.isHeld && track.seconds.length).map((track) => ({ track, at: nearest(track.seconds, pointer) }));
    const secondsOf = ({ track, at }) => track.seconds[at];
    const [closest] = lines.toSorted((a, b) => Math.abs(secondsOf(a) - pointer) - Math.abs(secondsOf(b) - pointer));
    const followsPointer = panelTracks.some(({ isStates, isHeld }) => isStates || isHeld) || !closest;
    const moment = followsPointer ? pointer : secondsOf(closest);
    const reach = plot.posToVal(6, "x") - plot.posToVal(0, "x");
    const shortest = plot.posToVal(LEAST_STATE_WIDTH, "x") - plot.posToVal(0, "x");
    const row = (color, label, value, note) => h("div", {}, dot(color), h("span", {}, label), h("small", {}, note), h("strong", {}, value));
    const near = lines.filter((line) => Math.abs(secondsOf(line) - moment) <= reach);
    const held = tracks
      .filter(({ isHeld, isStates, seconds }) => isHeld && !isStates && seconds[0] <= moment && moment <= seconds.at(-1))
      .map((track) => ({ track, at: track.seconds.findLastIndex((second) => second <= moment) }));
    const rows = [
      ...[...near, ...held].filter(({ track, at }) => track.values[at] !== null).map(({ track, at }) => {
        const value = track.values[at];
        const withUnit = (text) => (track.unit ? `${text} ${track.unit}` : text);
        if (!track.least) return row(track.color, track.label, withUnit(typeof value === "bigint" ? number(value) : String(value)));
        const [least, mean, greatest] = statistics(track.least[at], value, track.greatest[at]);
        return row(track.color, track.label, withUnit(mean), least === greatest ? "" : `${least} – ${greatest}`);
      }),
      ...tracks.filter((track) => track.isStates).flatMap((track) => {
        const tip = this.bands.tipAt(track, this.shown.range, moment, plot.root.closest(".band") ? shortest : 0);
        return tip ? [row(tip.color, track.label, tip.text, tip.note)] : [];
      }),
    ];
    const ns = followsPointer ? BigInt(Math.round(reach > 1 ? Math.round(pointer) * 1000 : pointer * 1000)) * 1000000n : toNs(closest.track.times[closest.at]);
    this.tip.hidden = !rows.length;
    this.tip.replaceChildren(h("b", {}, time(ns)), ...rows);
    const box = this.element.getBoundingClientRect();
    const [left, top] = [event.clientX - box.left, event.clientY - box.top];
    this.tip.style.left = `${Math.max(0, left > box.width / 2 ? left - this.tip.offsetWidth - 20 : Math.min(left + 20, box.width - this.tip.offsetWidth))}px`;
    this.tip.style.top = `${Math.max(0, Math.min(top - 20, box.height - this.tip.offsetHeight))}px`;
  }
}

// uPlot follows only the mouse. A vertical swipe scrolls the page, and the browser then cancels the pointer.
function selectByTouch(plot) {
  const { over } = plot;
  let start = null;
  const positionOf = (event) => Math.max(0, Math.min(over.clientWidth, event.clientX - over.getBoundingClientRect().left));
  const select = (end, isFinal) => {
    const width = Math.abs(end - start);
    plot.setSelect({ left: Math.min(start, end), top: 0, width: width < LEAST_SWIPE ? 0 : width, height: over.clientHeight }, isFinal);
    if (isFinal) start = null;
  };
  over.addEventListener("pointerdown", (event) => { if (event.pointerType === "touch" && event.isPrimary) start = positionOf(event); });
  over.addEventListener("pointermove", (event) => start !== null && event.isPrimary && select(positionOf(event), false));
  over.addEventListener("pointerup", (event) => start !== null && event.isPrimary && select(positionOf(event), true));
  over.addEventListener("pointercancel", () => start !== null && select(start, true));
}

function nearest(sorted, value) {
  const after = sorted.findIndex((each) => each >= value);
  if (after <= 0) return after ? sorted.length - 1 : 0;
  return value - sorted[after - 1] < sorted[after] - value ? after - 1 : after;
}

// Adds the `seconds` of a track. A line also gets the `extent` of its values, and `low` and `high` for its axis.
function prepared(track, range) {
  const timed = { ...track, seconds: track.times.map((at) => toMs(at) / 1000) };
  if (track.isStates) return timed;
  const line = track.isHeld ? withHeldEnds(timed, range) : timed;
  const extent = extentOf(line);
  const limits = track.limits ?? AUTOMATIC;
  return { ...line, pointSeconds: timed.seconds, extent, limits, ...limitedExtent(extent, limits) };
}

// Extends steps to both ends of the range, as far as a value holds there.
function withHeldEnds(track, range) {
  const { seconds, before = null, last = range.to } = track;
  const from = range.from / 1000;
  const to = Math.min(last, range.to) / 1000;
  const head = before !== null && from < (seconds[0] ?? to) ? [from] : [];
  const tail = (seconds.at(-1) ?? head[0] ?? to) < to ? [to] : [];
  const extended = (column) => column && [...head.map(() => before), ...column, ...tail.map(() => column.at(-1) ?? before)];
  return { ...track, seconds: [...head, ...seconds, ...tail], values: extended(track.values), least: extended(track.least), greatest: extended(track.greatest) };
}

function extentOf(track) {
  const all = finite([...(track.least ?? track.values), ...(track.greatest ?? [])]).filter((value) => value !== null);
  return { low: all.reduce((a, b) => Math.min(a, b), Infinity), high: all.reduce((a, b) => Math.max(a, b), -Infinity) };
}

// Groups lines of the same unit so that none of them looks flat beside another, or is cut off by the limits of another.
function byMagnitude(lines) {
  const groups = [];
  const fits = (all) => {
    const tracks = all.filter(({ low, high }) => low <= high);
    const bottom = Math.min(...tracks.map(({ low }) => low));
    const top = Math.max(...tracks.map(({ high }) => high));
    if (tracks.some(({ limits }) => (limits.min ?? bottom) > bottom || (limits.max ?? top) < top)) return false;
    const span = top - bottom;
    const share = new Set(tracks.map(({ label }) => label.split(/[./] ?/).at(-1))).size === 1 ? LEAST_SHARE_OF_SAME_NAME : LEAST_SHARE;
    // A constant, such as a set point, is flat in any panel.
    return tracks.every(({ low, high }) => (high - low || Math.abs(high) || span) >= share * span);
  };
  for (const line of lines) {
    const group = groups.find((tracks) => (tracks[0].unit ?? "") === (line.unit ?? "") && fits([...tracks, line]));
    if (group) group.push(line);
    else groups.push([line]);
  }
  return groups;
}

function linePanel(tracks) {
  const series = [];
  const bands = [];
  const tables = tracks.map((track) => {
    const columns = track.least ? [track.values, track.greatest, track.least] : [track.values];
    const table = withGaps(track, columns.map(finite));
    const [times, values] = table;
    // A point between two gaps has no line, so it needs a dot.
    const alone = times.filter((_, at) => values[at] !== null && (values[at - 1] ?? values[at + 1] ?? null) === null);
    const dotted = new Set(!track.least && values.length <= DOTS_MAX ? track.pointSeconds : alone);
    const filter = (plot) => plot.data[0].flatMap((seconds, at) => (dotted.has(seconds) && seconds >= plot.scales.x.min && seconds <= plot.scales.x.max ? [at] : []));
    const paths = track.isHeld ? uPlot.paths.stepped({ align: 1 }) : uPlot.paths.linear();
    series.push({ paths, stroke: track.color, width: 1.6, dash: track.isAssumed ? [6, 6] : undefined, points: { show: false, size: 5, fill: track.color, filter } });
    if (!track.least) return table;
    // Without an outline, a spike within one window would be too faint to see.
    const outline = () => ({ paths, stroke: `${track.color}70`, width: 1, points: { show: false } });
    series.push(outline(), outline());
    bands.push({ series: [series.length - 1, series.length], fill: `${track.color}30` });
    return table;
  });
  return { data: uPlot.join(tables, tables.map((table) => table.map(() => NULL_EXPAND))), series, bands };
}

// The seconds and the columns of a line, with a row of nulls in each outage. uPlot breaks the line there.
function withGaps({ seconds, outages, isHeld }, columns) {
  const table = [[], ...columns.map(() => [])];
  const addRow = (...row) => row.forEach((value, at) => table[at].push(value));
  let next = 0;
  seconds.forEach((second, at) => {
    const before = next;
    while (next < outages.length && outages[next].from / 1000 < second) next += 1;
    if (at > 0 && next > before) addRow((seconds[at - 1] + second) / 2, ...columns.map(() => null));
    if (isHeld && at > 0 && columns[0][at] === null) {
      // The step before a NaN keeps its whole length, and the gap follows it.
      addRow(second, ...columns.map((column) => column[at - 1]));
      if (at + 1 < seconds.length) addRow((second + seconds[at + 1]) / 2, ...columns.map(() => null));
    } else {
      addRow(second, ...columns.map((column) => column[at]));
    }
  });
  return table;
}
