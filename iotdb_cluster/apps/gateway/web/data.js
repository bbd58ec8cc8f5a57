// Page "Data": the tree of series, and a chart of those that the address names.

import { address, pageName, parameters, remember } from "./address.js";
import { isAbort, run } from "./api.js";
import { AUTOMATIC, isManual, limitsForm, limitsIn, limitsText } from "./axis.js";
import { HOUR } from "./calendar.js";
import { COLORS, Chart } from "./chart.js";
import { failed, h, icon, loading, number, redraw, statistics } from "./dom.js";
import { INTERVALS, saveChart, saveIntervals } from "./download.js";
import { namesOf, selectOf, sqlPath } from "./paths.js";
import { attributesOf, countOf, describe, mayChangeSchema, newestTime, trackOf } from "./points.js";
import { between, endSql, endText, isLive, parseEnd, rangeBar, resolve } from "./range.js";
import { store, stored } from "./storage.js";
import { Tree } from "./tree.js";

const SHOWN_MAX = COLORS.length;
const REFRESH_MS = 5000;
const REFRESH_MAX_MS = 300000;
const FRAME_HEIGHT = 280;
const LEGEND_ROW_HEIGHT = 35;
const FIGURES = ["Points", "Min", "Mean", "Max"];
const WEEK = 6048e5;
const LAST_HOUR = { from: "now-1h", to: "now" };

// A choice in the address counts before the attribute `hold` of the series.
const isAlwaysHeld = ({ attributes }) => attributes?.hold === "true";
const isHeld = (series) => series.holdChoice ?? isAlwaysHeld(series);

export function dataPage(place, signal) {
  let shown = []; // {names, path, color, holdChoice, limits}, and after a load `attributes`, `mayKeep`, `summary` and `isLine`, or `error`
  let range = null;
  let isChosen = false; // The user chose the range. Otherwise it moves to where a new series has points.
  let isOneAxis = false;
  let work = new AbortController();
  let timer;

  const tree = new Tree({ onChoose: toggle, onFilled: () => shown.length || showFirst(), signal });
  const chart = new Chart({ onRange: (from, to) => choose(between(from, to)), heightAround: (tracks) => FRAME_HEIGHT + LEGEND_ROW_HEIGHT * tracks, signal });
  const bar = rangeBar({ onRange: choose, onAll: () => load({ isStep: true, findRange: wholeRange }) });
  const note = h("div", {});
  // The form is outside the legend, because a refresh would replace it there while the user types.
  const axisEditor = h("div", {});
  const card = h("div", { class: "card chart" }, bar.element, note, chart.element, axisEditor);
  const legend = h("div", { class: "legend" });
  // The bar is outside the legend for the same reason: a refresh would close the list of intervals.
  const intervalChoice = h("select", { "aria-label": "Rows of the download" },
    h("option", {}, "Every point"),
    h("optgroup", { label: "Minimum, mean and maximum" }, INTERVALS.map(({ text, suffix }) => h("option", { value: suffix }, `Per ${text}`))));
  const oneAxis = h("button", { onclick: () => { isOneAxis = !isOneAxis; load({ isStep: true }); } }, "One axis");
  const download = h("button", { onclick: saveCsv }, icon("download"), "Download CSV");
  // What a click has led to. Unlike the note of the chart, it outlasts a refresh.
  const outcome = h("div", { class: "outcome" });
  const actions = h("div", { class: "bar", hidden: true },
    h("button", { onclick: () => { location.hash = address("sql", [["sql", statement()]]); } }, icon("sql"), "Open in SQL"),
    oneAxis,
    h("span", { class: "bar" }, download, intervalChoice));
  place.append(tree.element, h("div", { class: "content" }, card, legend, actions, outcome));

  function add(names) {
    const path = sqlPath(names);
    const color = COLORS.find((each) => shown.every((series) => series.color !== each));
    if (color && names.length > 1 && shown.every((series) => series.path !== path)) shown.push({ names, path, color, holdChoice: null, limits: AUTOMATIC });
  }

  function toggle(names) {
    const others = shown.filter(({ path }) => path !== sqlPath(names));
    if (others.length === SHOWN_MAX) return say(`A chart has at most ${SHOWN_MAX} series. Remove one first.`);
    const isAdded = others.length === shown.length;
    shown = others;
    if (isAdded) add(names);
    load({ isStep: true, findRange: isAdded && !isChosen ? (each) => rangeFor(names, each) : null });
  }

  function choose(chosen) {
    range = chosen;
    isChosen = true;
    load({ isStep: true });
  }

  // Keeps a range in which the new series has points.
  async function rangeFor(names, signal) {
    return range && (await countOf(names, resolve(range), signal)) ? range : newestRange([{ names }], signal);
  }

  // Follows live series, and shows the last week of old ones.
  async function newestRange(series, signal) {
    // The legend will show the error of a series that cannot be read.
    const found = await Promise.allSettled(series.map(({ names }) => describe(names, signal)));
    const at = found.findIndex(({ value }) => value && value.last !== null);
    if (at < 0) return range ?? LAST_HOUR;
    const { first, last: farthest } = found[at].value;
    const last = farthest > Date.now() ? (await newestTime(series[at].names, signal)) ?? farthest : farthest;
    return Math.abs(Date.now() - last) < HOUR ? LAST_HOUR : around(Math.max(first, last - WEEK), last);
  }

  async function wholeRange(signal) {
    const found = await Promise.all(shown.filter(({ error }) => !error).map(({ names }) => describe(names, signal)));
    const times = found.flatMap(({ first, last }) => (last === null ? [] : [first, last]));
    isChosen = true;
    return times.length ? around(Math.min(...times), Math.max(...times)) : range;
  }

  // Cancels what is loading, and returns the signal for new work.
  function restart() {
    work.abort();
    work = new AbortController();
    clearTimeout(timer);
    return AbortSignal.any([signal, work.signal]);
  }

  function save(isStep) {
    const ends = range ? [["from", endText(range.from)], ["to", endText(range.to)]] : [];
    const held = shown.filter(({ holdChoice }) => holdChoice !== null).map(({ holdChoice, path }) => [holdChoice ? "join" : "line", path]);
    const axes = shown.filter(({ limits }) => isManual(limits)).map(({ limits, path }) => ["limits", limitsText(limits, path)]);
    const colors = shown.map(({ color }) => COLORS.indexOf(color) + 1);
    const hasOwnColors = colors.some((color, at) => color !== at + 1);
    remember("data", [...shown.map(({ path }) => ["series", path]), ["colors", hasOwnColors && colors.join("-")], ...held, ...axes, ...ends, ["axis", isOneAxis && "one"]], isStep);
    store("view", shown.length ? String(parameters()) : "");
    document.title = `${shown.map((series) => labelOf(series, shown)).join(", ") || "Data"} – iotdb-cluster`;
    bar.show(range);
  }

  async function load({ isStep = false, findRange = null, isRefresh = false } = {}) {
    const current = restart();
    if (!isRefresh) {
      save(isStep);
      axisEditor.replaceChildren();
      outcome.querySelector(".failed")?.remove();
      download.disabled = Boolean(findRange);
      tree.mark(shown);
      drawLegend();
      card.classList.toggle("busy", shown.length > 0);
    }
    if (!shown.length) return showHint();
    if (!chart.shown && !isRefresh) chart.clear(loading());
    try {
      if (findRange || !range) {
        const found = await (findRange ? findRange(current) : newestRange(shown, current));
        current.throwIfAborted();
        range = found;
        save(false);
        download.disabled = false;
      }
      await draw(current);
    } catch (error) {
      if (isAbort(error)) return;
      download.disabled = false;
      note.replaceChildren();
      chart.clear(failed(error, () => load({ findRange })));
    }
    card.classList.remove("busy");
    if (range && isLive(range)) timer = setTimeout(refresh, refreshMs(resolve(range)));
  }

  function refresh() {
    if (document.hidden) timer = setTimeout(refresh, REFRESH_MS);
    else load({ isRefresh: true });
  }

  // A series that fails does not keep the others from the chart.
  async function draw(current) {
    const ends = resolve(range);
    const results = await Promise.allSettled(shown.map((series) => loadTrack(series, ends, current)));
    current.throwIfAborted();
    shown.forEach((series, at) => Object.assign(series, { summary: results[at].value?.summary, error: results[at].reason }));
    drawLegend();
    const tracks = shown.flatMap((series, at) => (series.error ? [] : [{ ...results[at].value, color: series.color, label: labelOf(series, shown) }]));
    if (!tracks.length) throw shown[0].error;
    chart.show(tracks, ends, isOneAxis);
    say(tracks.some((track) => track.summary[0] || (track.isHeld && !track.isAssumed && track.before !== null)) ? null : "There are no points in this range. “All” shows where they are.");
  }

  async function loadTrack(series, ends, current) {
    series.attributes ??= await attributesOf(series.names, current);
    if (isHeld(series) !== isAlwaysHeld(series)) series.mayKeep ??= await mayChangeSchema(series.names, current);
    const track = await trackOf({ names: series.names, isHeld: isHeld(series) }, ends, chart.width, current);
    series.isLine = !track.isStates;
    return { ...track, unit: series.attributes.unit ?? "", limits: series.limits };
  }

  function optionButton(series, text, { title, isPressed, onclick }) {
    return h("button", { class: "option", title, "aria-label": `${text} of ${labelOf(series, shown)}`, "aria-pressed": String(isPressed), onclick }, text);
  }

  function holdButton(series) {
    const onclick = () => { series.holdChoice = isHeld(series) === isAlwaysHeld(series) ? !isHeld(series) : null; load({ isStep: true }); };
    const title = "For a series that reports only changes: each value holds until the next point, and the mean is weighted by time";
    return optionButton(series, "Hold values", { title, isPressed: isHeld(series), onclick });
  }

  // Stores the choice of "Hold values" for all users and views. That changes the series, so it takes a click of its own.
  function keepButton(series) {
    const onclick = async () => {
      try {
        await run(`ALTER TIMESERIES ${series.path} UPSERT ATTRIBUTES(hold='${isHeld(series)}')`, { signal });
      } catch (error) {
        if (!isAbort(error)) outcome.replaceChildren(failed(error));
        return;
      }
      Object.assign(series, { attributes: null, holdChoice: null });
      load();
    };
    const title = "Store this choice in the attribute “hold” of the series, for every user and view";
    const differs = series.attributes && isHeld(series) !== isAlwaysHeld(series);
    return differs && series.mayKeep && h("button", { class: "option", title, "aria-label": `Keep the choice for ${labelOf(series, shown)}`, onclick }, "Keep");
  }

  function axisButton(series) {
    return optionButton(series, "Axis", { title: "Set the minimum and maximum of the axis", isPressed: isManual(series.limits), onclick: () => editAxis(series) });
  }

  function editAxis(series) {
    const label = labelOf(series, shown);
    axisEditor.replaceChildren(limitsForm(label, series.limits, (limits) => {
      series.limits = limits;
      [...legend.querySelectorAll("button")].find(({ ariaLabel }) => ariaLabel === `Axis of ${label}`).focus();
      load({ isStep: true });
    }));
    axisEditor.querySelector("input").focus();
  }

  function say(text) { note.replaceChildren(...(text ? [h("p", { class: "note", role: "status" }, text)] : [])); }

  function showHint() {
    const [title, ...text] = tree.isEmpty
      ? ["No data yet", h("a", { href: "#import" }, "Import a file"), ", or send points with Telegraf or a client."]
      : ["Choose a series", `Select up to ${SHOWN_MAX} series in the tree. Drag over the chart to zoom in.`];
    say(null);
    chart.clear(h("div", { class: "state empty" }, h("h2", {}, title), h("p", {}, text)));
  }

  function legendRow(series) {
    const { names, color, summary = [], error } = series;
    const texts = [number(summary[0]), ...statistics(...summary.slice(1))];
    return h("tr", {},
      h("td", {}, h("i", { class: "dot", style: { background: color } })),
      h("td", { class: "name" }, names.at(-1), " ", h("small", {}, names.slice(1, -1).join(" / ")), holdButton(series), " ", keepButton(series), " ", series.isLine && axisButton(series)),
      error ? h("td", { class: "problem", colSpan: 4 }, error.message) : FIGURES.map((label, at) => h("td", { class: "number", "data-label": label, title: summary[at] }, texts[at])),
      h("td", {}, h("button", { class: "quiet", title: "Remove", "aria-label": `Remove ${names.at(-1)}`, onclick: () => toggle(names) }, icon("close"))));
  }

  function drawLegend() {
    actions.hidden = !shown.length || !range;
    Object.assign(oneAxis, { hidden: shown.length < 2, ariaPressed: String(isOneAxis) });
    if (!shown.length) return legend.replaceChildren();
    const rows = shown.map(legendRow);
    redraw(legend,
      h("table", {}, h("thead", {}, h("tr", {}, ["", "Series", ...FIGURES, ""].map((text, at) => h("th", { class: at > 1 ? "number" : "" }, text)))), h("tbody", {}, rows)));
  }

  function statement() {
    return `${selectOf(shown.map(({ names }) => names))}\nWHERE time >= ${endSql(range.from)} AND time < ${endSql(range.to)}`;
  }

  // Takes the series and the range as they are chosen at the click, whether or not the chart has arrived.
  async function saveCsv() {
    const ends = resolve(range);
    const name = shown[0].names.at(-1);
    const interval = INTERVALS.find(({ suffix }) => suffix === intervalChoice.value);
    const withHold = async ({ names, holdChoice }) => ({ names, isHeld: isHeld({ holdChoice, attributes: await attributesOf(names) }) });
    const progress = h("p", { class: "hint" }, "Downloading …");
    outcome.replaceChildren(progress);
    try {
      if (bar.problem) throw new Error(bar.problem);
      const series = await Promise.all(shown.map(withHold));
      await (interval ? saveIntervals(series, ends, interval, `${name}-${interval.suffix}.csv`) : saveChart(series, ends, `${name}.csv`));
      progress.remove();
    } catch (error) {
      outcome.replaceChildren(failed({ message: `Nothing was downloaded. ${error.message}` }));
      outcome.scrollIntoView({ block: "nearest" });
    }
  }

  // A first visit shows a chart at once.
  async function showFirst() {
    const current = restart();
    chart.clear(loading());
    try {
      const names = await tree.firstSeries(sqlPath(namesOf(parameters().get("below") ?? "root")));
      current.throwIfAborted();
      if (names) { add(names); tree.reveal(names); }
      load();
    } catch (error) {
      if (!isAbort(error)) chart.clear(failed(error, () => { tree.reload(); showFirst(); }));
    }
  }

  function followAddress() {
    const given = parameters().size ? parameters() : new URLSearchParams(stored("view") ?? "");
    shown = [];
    given.getAll("series").map(namesOf).forEach(add);
    const colors = new Set((given.get("colors") ?? "").split("-").map((place) => COLORS[place - 1]).filter(Boolean));
    if (colors.size === shown.length) [...colors].forEach((color, at) => { shown[at].color = color; });
    shown.forEach(({ names }) => tree.reveal(names));
    for (const series of shown) {
      if (given.getAll("join").includes(series.path)) series.holdChoice = true;
      if (given.getAll("line").includes(series.path)) series.holdChoice = false;
      series.limits = limitsIn(given.getAll("limits"), series.path);
    }
    const [from, to] = ["from", "to"].map((end) => parseEnd(given.get(end) ?? ""));
    range = from !== null && to !== null && resolve({ from, to }).from < resolve({ from, to }).to ? { from, to } : null;
    isChosen = range !== null;
    isOneAxis = given.get("axis") === "one";
    bar.show(range);
    if (shown.length || range) load();
    else showFirst();
  }

  addEventListener("hashchange", () => ["data", ""].includes(pageName()) && followAddress(), { signal });
  signal.addEventListener("abort", () => clearTimeout(timer));
  followAddress();
}

// A long range is refreshed rarely, because it takes long to move by a pixel.
const refreshMs = ({ from, to }) => Math.min(REFRESH_MAX_MS, Math.max(REFRESH_MS, (to - from) / 1000));

// A range that includes both times. Its ends are whole seconds, unless that would leave much of it empty.
function around(first, last) {
  const [from, to] = first === last ? [first - 3e4, last + 3e4] : [first, last + 1];
  const unit = to - from < 1e4 ? 1 : 1000;
  return between(unit * Math.floor(from / unit), unit * Math.ceil(to / unit));
}

// The shortest end of the path that tells a series from the others.
function labelOf(series, all) {
  const end = ({ names }, length) => names.slice(1).slice(-length).join(" / ");
  let length = 1;
  while (length < series.names.length && all.some((other) => other !== series && end(other, length) === end(series, length))) length += 1;
  return end(series, length);
}
