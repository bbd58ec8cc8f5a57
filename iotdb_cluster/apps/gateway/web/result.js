// The result of one statement as a table or a chart, with the buttons that belong to it.

import { address } from "./address.js";
import { NUMERIC, isAbort, toMs } from "./api.js";
import { COLORS, Chart } from "./chart.js";
import { counted, failed, h, icon, numbersApart } from "./dom.js";
import { engineOf, isStandard } from "./engines.js";
import { outagesOf, stretchAt } from "./outages.js";
import { isPlainPath, namesOf } from "./paths.js";
import { unitOf } from "./points.js";
import { rowCount, table } from "./table.js";

const ROWS_MAX = 100000;
const BARS_MAX = 50;
const EDITOR_AND_FRAME_HEIGHT = 500;

// `onView` learns whether the user has chosen the chart. `onMore` runs the statement again with a larger limit.
export function resultView(statement, result, { limit, isChart, onView, onMore, signal }) {
  const engine = engineOf(statement);
  const tracks = engine.tracksOf(result);
  const hasChart = tracks.length > 0 || (isStandard(statement) && hasBars(result));
  const body = h("div", {});
  const note = h("div", {});
  const tabs = [false, true].map((value) => h("button", { onclick: () => { onView(value); show(value); } }, value ? "Chart" : "Table"));
  const link = h("a", { title: "Copy this link to share the statement" }, "Link");
  let view = new AbortController();

  function show(asChart) {
    const { sql, dialect, database } = statement;
    link.href = address("sql", [["sql", sql], ["dialect", dialect !== "current" && dialect], ["database", database], ["view", asChart && "chart"]]);
    view.abort();
    view = new AbortController();
    const current = AbortSignal.any([signal, view.signal]);
    tabs.forEach((tab, at) => { tab.ariaPressed = String(Boolean(at) === asChart); });
    body.className = asChart ? "card chart" : "card";
    if (!asChart) body.replaceChildren(table(result, current));
    else if (tracks.length) showTracks(body, tracks, current);
    else body.replaceChildren(bars(result));
  }

  function saveCsv() {
    note.replaceChildren(h("p", { class: "hint" }, "Downloading …"));
    engine.download(statement, "result.csv").then(() => note.replaceChildren(), (error) => note.replaceChildren(failed(error)));
  }

  const mayRepeat = statement.only_reads;
  const hasMore = result.is_cut && rowCount(result) === limit && limit < ROWS_MAX;
  show(isChart && hasChart);
  return [
    h("div", { class: "bar" },
      hasChart && tabs,
      h("span", { class: "gap" }),
      mayRepeat && link,
      mayRepeat && hasMore && h("button", { onclick: () => onMore(limit * 10) }, `Show up to ${counted(limit * 10, "row")}`),
      mayRepeat && h("button", { onclick: saveCsv }, icon("download"), result.is_cut ? "Download all rows as CSV" : "Download CSV")),
    note,
    body,
  ];
}

function showTracks(place, tracks, signal) {
  const shown = tracks.slice(0, COLORS.length).map((track, at) => ({ ...track, color: COLORS[at], outages: outagesOf(track.times.map((time) => stretchAt(toMs(time)))) }));
  const ends = shown.flatMap(({ times }) => [toMs(times[0]), toMs(times.at(-1))]);
  const whole = { from: Math.min(...ends), to: Math.max(...ends) };
  let range = whole;
  let isHeld = false;
  const draw = () => chart.show(isHeld ? shown.map((track) => ({ ...track, isHeld, outages: [] })) : shown, range);
  const zoom = (chosen) => { range = chosen; draw(); };
  const chart = new Chart({ onRange: (from, to) => zoom({ from, to }), heightAround: () => EDITOR_AND_FRAME_HEIGHT, signal });
  chart.element.ondblclick = () => zoom(whole);
  const hold = h("button", { class: "option", "aria-pressed": "false", onclick: () => { isHeld = !isHeld; hold.ariaPressed = String(isHeld); draw(); } }, "Hold values");
  const remark = h("small", {}, tracks.length > shown.length ? `The first ${shown.length} of ${tracks.length} series. ` : "", "Drag to zoom in, double-click to zoom out.");
  place.replaceChildren(chart.element, h("div", { class: "foot" }, remark, hold));
  draw();

  const series = shown.filter(({ path, isStates }) => !isStates && path && isPlainPath(path));
  Promise.all(series.map(async (track) => { track.unit = await unitOf(namesOf(track.path), signal); })).then(
    () => signal.aborted || (shown.some(({ unit }) => unit) && draw()),
    (error) => isAbort(error) || remark.append(` The units could not be loaded: ${error.message}`),
  );
}

// A short result with names and numbers, such as the mean of each site, gets bars.
const hasBars = (result) => rowCount(result) <= BARS_MAX && result.types.includes("TEXT") && result.types.some((type) => NUMERIC.has(type));

function bars({ names, types, columns }) {
  const labels = columns.filter((_, place) => types[place] === "TEXT");
  const places = [...names.keys()].filter((place) => NUMERIC.has(types[place]));
  return h("div", {}, places.map((place, at) => {
    const lengths = columns[place].map((value) => (Number.isFinite(Number(value)) ? Number(value) : 0));
    const low = Math.min(0, ...lengths);
    const span = Math.max(0, ...lengths) - low || 1;
    const percent = (length) => `${(100 * length) / span}%`;
    const texts = numbersApart(columns[place]);
    const rows = lengths.flatMap((length, row) => [
      h("span", {}, labels.map((column) => column[row] ?? "null").join(" / ")),
      h("i", { style: { width: percent(Math.abs(length)), "margin-left": percent(Math.min(0, length) - low), background: COLORS[at % COLORS.length] } }),
      h("span", { class: "number" }, texts[row]),
    ]);
    return h("div", { class: "bars" }, h("b", {}, names[place]), rows);
  }));
}
