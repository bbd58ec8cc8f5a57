// A chart of tracks over one time axis. Numbers are lines, and share a panel if they have one unit and a similar magnitude.
// Strings and booleans are bands of states.
//
// A track has `label`, `color`, `times` in the cluster's unit, `values`, and the `outages` at which it breaks. A line may
// have a `unit`, and a line of means has `least` and `greatest`.
// A band has `isStates`, and may have the state `before` its first point and the time of its `last` point.

import { toMs, toNs } from "./api.js";
import { h, number, time } from "./dom.js";
import { withoutOutages } from "./outages.js";

export const COLORS = ["#0e9f8e", "#e26d5a", "#5b7be2", "#d9a01f", "#a163d1", "#2fa3cf", "#7d9c2c", "#d45a93"];
// Common states get the colours that operators expect. The others get colours that mean nothing.
const GREY = "#8d99a6";
const KNOWN_STATES = [[/^(run|running|ok|on|good)$/i, "#2fa56f"], [/^(fault|error|alarm|failed|bad)$/i, "#e2513c"], [/^(idle|off|stop|stopped|false)$/i, GREY]];
const STATE_COLORS = ["#5b7be2", "#d9a01f", "#a163d1", "#2fa3cf", "#d45a93", "#a9825a", "#4b5fa8", "#c9b458"];
// A line needs this share of its panel's height. Series of one name are meant to be compared, so they need less.
const LEAST_SHARE = 0.2;
const LEAST_SHARE_OF_SAME_NAME = 0.02;
// With this mode of uPlot.join, a gap in a line also covers the times that only other lines have.
const NULL_EXPAND = 2;
const BAND_HEIGHT = 26;
const TIME_AXIS_HEIGHT = 40;
const FONT = "12px system-ui, sans-serif";
// The labels of times, by the least distance in seconds between two of them: the text, and what the second line says in the first
// label and where a year, month, day, hour, minute or second begins. Names of months, because 5/1 is January for some.
const TIMES = [
  [31536e3, "{YYYY}", null, null, null, null, null, null, 1],
  [2419200, "{MMM}", "\n{YYYY}", null, null, null, null, null, 1],
  [86400, "{D} {MMM}", "\n{YYYY}", null, null, null, null, null, 1],
  [60, "{HH}:{mm}", "\n{D} {MMM} {YYYY}", null, "\n{D} {MMM}", null, null, null, 1],
  [1, "{HH}:{mm}:{ss}", "\n{D} {MMM} {YYYY}", null, "\n{D} {MMM}", null, null, null, 1],
  [0.001, ":{ss}.{fff}", "\n{D} {MMM} {YYYY} {HH}:{mm}", null, "\n{D} {MMM} {HH}:{mm}", null, "\n{HH}:{mm}", null, 1],
];

// uPlot takes neither BigInt nor NaN. The tip shows the exact value.
const finite = (column) => column.map((value) => (value !== null && Number.isFinite(Number(value)) ? Number(value) : null));
const cssColor = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
const dot = (color) => h("i", { class: "dot", style: { background: color } });
const tick = (value) => (Math.abs(value) >= 1e12 || (value && Math.abs(value) < 1e-6) ? Number(value.toPrecision(6)).toExponential() : value.toLocaleString("en", { maximumFractionDigits: 9, useGrouping: Math.abs(value) >= 10000 }));

export class Chart {
  // `heightAround` gives the pixels that the rest of the page needs beside so many tracks.
  constructor({ onRange, heightAround, signal }) {
    this.onRange = onRange;
    this.heightAround = heightAround;
    this.plots = [];
    this.stateColors = new Map();
    this.panels = h("div", {});
    this.tip = h("div", { class: "tip", hidden: true });
    this.element = h("div", { class: "plot", onmouseleave: () => { this.tip.hidden = true; } }, this.panels, this.tip);
    const watcher = new ResizeObserver(() => this.plots.length && this.plots[0].width !== this.width && requestAnimationFrame(() => this.draw()));
    watcher.observe(this.element);
    addEventListener("theme", () => this.draw(), { signal });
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
    if (this.plots.some((plot) => plot.select.width)) return; // A new chart would end the selection. The next refresh shows newer points.
    this.shown = { range, isOneAxis, tracks: tracks.map((track) => ({ ...track, seconds: track.times.map((at) => toMs(at) / 1000), ...(track.isStates ? {} : extent(track)) })) };
    this.draw();
  }

  draw() {
    const { shown } = this;
    if (!shown) return;
    const lines = shown.tracks.filter((track) => !track.isStates);
    const bands = shown.tracks.filter((track) => track.isStates);
    const groups = shown.isOneAxis && lines.length ? [lines] : byMagnitude(lines);
    const room = innerWidth > 800 ? innerHeight - this.heightAround(shown.tracks.length) - 52 * bands.length : 300;
    const height = Math.round(Math.max(130, Math.min(420, room / groups.length - 26)));
    const digits = Math.max(3, ...lines.flatMap(({ low, high }) => [low, high].filter(Number.isFinite).map((end) => tick(Number(end.toPrecision(3))).length)));
    const indent = Math.min(110, 16 + 7 * digits);
    const panels = [...groups.map((tracks) => [tracks, height, linePanel(tracks)]), ...bands.map((track) => [[track], BAND_HEIGHT, this.bandPanel(track)])];
    // The page must not shrink while the panels are replaced, or it would scroll.
    this.element.style.minHeight = `${this.element.clientHeight}px`;
    this.clear();
    this.shown = shown;
    panels.forEach((panel, at) => this.addPanel(...panel, indent, at === panels.length - 1));
    this.element.style.minHeight = "";
  }

  addPanel(tracks, height, { data, series, bands, draw }, indent, hasTimeAxis) {
    const { range } = this.shown;
    const [{ isStates, isSampled }] = tracks;
    const keys = tracks.map((track) => h("span", {}, dot(track.color), track.label));
    const units = new Set(tracks.map(({ unit }) => unit).filter(Boolean));
    const place = h("div", { class: isStates ? "panel band" : "panel" },
      h("div", { class: "head" },
        h("span", { class: "unit", style: { "min-width": `${indent}px` } }, isStates ? "" : [...units].join(", ")),
        h("div", { class: "keys" }, keys, isSampled && h("small", {}, "sampled: zoom in to see every change"))));
    this.panels.append(place);
    const axis = { stroke: cssColor("--muted"), grid: { show: !isStates, stroke: cssColor("--line"), width: 1 }, ticks: { show: false }, font: FONT };
    const padding = isStates ? 0 : 7;
    const plot = new uPlot({
      width: this.width, height: height + (hasTimeAxis ? TIME_AXIS_HEIGHT : 0), series: [{}, ...series], bands,
      padding: [padding, 14, hasTimeAxis ? 0 : padding, isStates ? indent : 0],
      legend: { show: false },
      scales: { x: { range: [range.from / 1000, range.to / 1000] }, ...(isStates ? { y: { range: [0, 1] } } : {}) },
      axes: [
        { ...axis, space: 68, size: hasTimeAxis ? TIME_AXIS_HEIGHT : 0, values: hasTimeAxis ? TIMES : (_, ticks) => ticks.map(() => "") },
        { ...axis, show: !isStates, size: indent, space: 26, values: (_, ticks) => ticks.map(tick) },
      ],
      cursor: { y: false, drag: { x: true, y: false, setScale: false }, points: { size: 7 }, sync: { key: "chart", filters: { pub: (type) => type === "mousemove" } } },
      hooks: {
        draw: draw ? [draw] : [],
        setSelect: [() => {
          const { left, width } = plot.select;
          plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
          if (width >= 4) this.onRange(...[left, left + width].map((at) => plot.posToVal(at, "x") * 1000));
        }],
      },
    }, data, place);
    plot.over.addEventListener("mousemove", (event) => this.showTip(plot, event));
    this.plots.push(plot);
  }

  stateColor(track, state) {
    if (state === true) return track.color;
    const known = KNOWN_STATES.find(([names]) => names.test(state));
    if (known) return known[1];
    if (!this.stateColors.has(state)) this.stateColors.set(state, STATE_COLORS[this.stateColors.size % STATE_COLORS.length]);
    return this.stateColors.get(state);
  }

  bandPanel(track) {
    const { range } = this.shown;
    const draw = (plot) => {
      const { ctx, bbox } = plot;
      const x = (seconds) => Math.max(bbox.left, Math.min(bbox.left + bbox.width, Math.round(plot.valToPos(seconds, "x", true))));
      const all = runsOf(track, range).map((each) => ({ ...each, left: x(each.from), width: x(each.to) - x(each.from) }));
      ctx.save();
      Object.assign(ctx, { font: FONT.replace("12", 12 * uPlot.pxRatio), textAlign: "left", textBaseline: "middle" });
      // Short states are drawn last, and at least two pixels wide, so that long ones do not hide them.
      for (const { state, left, width, isAssumed } of all.sort((a, b) => b.width - a.width)) {
        if (isAssumed && !width) continue;
        const color = this.stateColor(track, state);
        ctx.fillStyle = color + (isAssumed ? "22" : color === GREY ? "44" : width < 6 ? "" : "99");
        ctx.fillRect(left, bbox.top, Math.max(2 * uPlot.pxRatio, width - uPlot.pxRatio), bbox.height);
        ctx.fillStyle = cssColor("--text");
        if (!isAssumed && width > 20) ctx.fillText(fitted(ctx, String(state), width - 10 * uPlot.pxRatio), left + 5 * uPlot.pxRatio, bbox.top + bbox.height / 2 + 1);
      }
      ctx.restore();
    };
    return { data: [[range.from / 1000, range.to / 1000], [null, null]], series: [{}], draw };
  }

  // The values at the point of any line that is nearest to the pointer, and the states at the pointer.
  showTip(plot, event) {
    const { tracks } = this.shown;
    const pointer = plot.posToVal(event.clientX - plot.over.getBoundingClientRect().left, "x");
    const lines = tracks.filter((track) => !track.isStates && track.seconds.length).map((track) => ({ track, at: nearest(track.seconds, pointer) }));
    const secondsOf = ({ track, at }) => track.seconds[at];
    const [closest] = lines.toSorted((a, b) => Math.abs(secondsOf(a) - pointer) - Math.abs(secondsOf(b) - pointer));
    const isOnBand = plot.root.closest(".band") || !closest;
    const moment = isOnBand ? pointer : secondsOf(closest);
    const reach = plot.posToVal(6, "x") - plot.posToVal(0, "x");
    const row = (color, label, value, note) => h("div", {}, dot(color), h("span", {}, label), h("small", {}, note), h("strong", {}, value));
    const rows = [
      ...lines.filter((line) => Math.abs(secondsOf(line) - moment) <= reach && line.track.values[line.at] !== null).map(({ track, at }) => {
        const value = track.values[at];
        const withUnit = (text) => (track.unit ? `${text} ${track.unit}` : text);
        if (!track.least) return row(track.color, track.label, withUnit(typeof value === "bigint" ? number(value) : String(value)));
        return row(track.color, track.label, withUnit(number(value)), track.least[at] === track.greatest[at] ? "" : `${number(track.least[at])} – ${number(track.greatest[at])}`);
      }),
      ...tracks.filter((track) => track.isStates).flatMap((track) => {
        const found = runsOf(track, this.shown.range).findLast(({ from, to }) => from <= moment && moment <= to);
        if (found) return [row(this.stateColor(track, found.state), track.label, String(found.state), found.isAssumed ? "last known" : "")];
        return track.outages.some(({ from, to }) => from < moment * 1000 && moment * 1000 < to) ? [row(GREY, track.label, "no points")] : [];
      }),
    ];
    const ns = isOnBand ? BigInt(Math.round(reach > 1 ? Math.round(pointer) * 1000 : pointer * 1000)) * 1000000n : toNs(closest.track.times[closest.at]);
    this.tip.hidden = !rows.length;
    this.tip.replaceChildren(h("b", {}, time(ns)), ...rows);
    const box = this.element.getBoundingClientRect();
    const [left, top] = [event.clientX - box.left, event.clientY - box.top];
    this.tip.style.left = `${Math.max(0, left > box.width / 2 ? left - this.tip.offsetWidth - 20 : Math.min(left + 20, box.width - this.tip.offsetWidth))}px`;
    this.tip.style.top = `${Math.max(0, Math.min(top - 20, box.height - this.tip.offsetHeight))}px`;
  }
}

// The text, or its beginning if that still says something, within a width.
function fitted(ctx, text, width) {
  const length = Math.floor((text.length * width) / ctx.measureText(text).width);
  return length >= text.length ? text : length > 8 ? `${text.slice(0, length - 3)}…` : "";
}

function nearest(sorted, value) {
  const after = sorted.findIndex((each) => each >= value);
  if (after <= 0) return after ? sorted.length - 1 : 0;
  return value - sorted[after - 1] < sorted[after] - value ? after - 1 : after;
}

function extent(track) {
  const all = finite([...(track.least ?? track.values), ...(track.greatest ?? [])]).filter((value) => value !== null);
  return { low: all.reduce((a, b) => Math.min(a, b), Infinity), high: all.reduce((a, b) => Math.max(a, b), -Infinity) };
}

// Groups lines of the same unit so that none of them looks flat beside another.
function byMagnitude(lines) {
  const groups = [];
  const fits = (all) => {
    const tracks = all.filter(({ low, high }) => low <= high);
    const span = Math.max(...tracks.map(({ high }) => high)) - Math.min(...tracks.map(({ low }) => low));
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
  const hidden = { stroke: "transparent", points: { show: false } };
  const tables = tracks.map((track) => {
    const columns = track.least ? [track.values, track.greatest, track.least] : [track.values];
    const table = withGaps(track, columns.map(finite));
    const [times, values] = table;
    // A point between two gaps has no line, so it needs a dot.
    const alone = new Set(times.filter((_, at) => values[at] !== null && (values[at - 1] ?? values[at + 1] ?? null) === null));
    const filter = (plot, _, show) => (show ? null : plot.data[0].flatMap((seconds, at) => (alone.has(seconds) ? [at] : [])));
    series.push({ stroke: track.color, width: 1.6, points: { show: !track.least && values.length <= 60, size: 5, fill: track.color, filter } });
    if (!track.least) return table;
    series.push({ ...hidden }, { ...hidden });
    bands.push({ series: [series.length - 1, series.length], fill: `${track.color}30` });
    return table;
  });
  return { data: uPlot.join(tables, tables.map((table) => table.map(() => NULL_EXPAND))), series, bands };
}

// The seconds and the columns of a line, with a row of nulls in each outage. uPlot breaks the line there.
function withGaps({ seconds, outages }, columns) {
  const table = [[], ...columns.map(() => [])];
  const addRow = (...row) => row.forEach((value, at) => table[at].push(value));
  let next = 0;
  seconds.forEach((second, at) => {
    const before = next;
    while (next < outages.length && outages[next].from / 1000 < second) next += 1;
    if (at > 0 && next > before) addRow((seconds[at - 1] + second) / 2, ...columns.map(() => null));
    addRow(second, ...columns.map((column) => column[at]));
  });
  return table;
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
