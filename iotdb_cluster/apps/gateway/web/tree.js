// The tree of series with their newest values. It loads one level and one page at a time; the gateway does the search.

import { NUMERIC, isAbort, request, run, toNs, typed } from "./api.js";
import { ago, counted, debounced, empty, failed, h, icon, loading, number, redraw, sideBar, time } from "./dom.js";
import { connectKeys } from "./keyboard.js";
import { OUTAGE_FACTOR } from "./outages.js";
import { belowRoot, namesOf, sqlPath } from "./paths.js";
import { END_OF_PRESENT, newestInterval } from "./points.js";
import { valueText } from "./table.js";

const REFRESH_MS = 5000;
const TYPING_MS = 250;
const FIRST_SERIES_REQUESTS = 12;
// Between these ages, the usual interval of a series decides whether its newest value is old. That costs a query.
const NEVER_OLD_MS = 6e4;
const ALWAYS_OLD_MS = 6048e5;

const ageMs = (point) => Date.now() - Number(point.ns) / 1e6;

// The paths of the expanded nodes. They stay expanded on other pages.
const expanded = new Set();
export const forgetTree = () => expanded.clear();

// Rows that the gateway sends in pages: the children of a node, or the matches of a search.
class Listing {
  rows = [];
  total = null;
  error = null;
  pending = null;

  constructor(path, parameters, signal, onChange) {
    Object.assign(this, { path, parameters, signal, onChange });
  }

  more() {
    this.error = null;
    this.pending ??= request("GET", this.path, { parameters: { ...this.parameters, offset: this.rows.length }, signal: this.signal })
      .then(({ rows, total }) => {
        this.rows.push(...rows.map((row) => ({ ...row, path: sqlPath(row.names) })));
        this.total = total;
      }, (error) => { this.error = error; })
      .finally(() => { this.pending = null; if (!this.signal.aborted) this.onChange(); });
    return this.pending;
  }
}

export class Tree {
  // `onChoose` gets the names of a series. With `showsTypes`, rows have the type instead of the newest value.
  // `onFilled` is called when a tree that was empty gets its first row.
  constructor({ onChoose, onFilled, signal, showsTypes = false }) {
    Object.assign(this, { onChoose, onFilled, signal, showsTypes });
    this.listings = new Map();
    this.newest = new Map(); // by path: the newest point that is not in the future
    this.ahead = new Map(); // by path: the last one of the points in the future
    this.intervals = new Map(); // by path: {ms, ns}, the usual interval and the newest time when it was measured
    this.colors = new Map();
    this.matches = null;
    this.refreshSoon = debounced(() => this.refresh(), 100);
    this.list = h("div", { class: "tree", role: "tree", "aria-label": "Series", onscroll: this.refreshSoon });
    const search = debounced(() => this.search(input.value.trim()), TYPING_MS);
    const input = h("input", { type: "search", placeholder: "Find a series", "aria-label": "Find a series", enterKeyHint: "go", oninput: search });
    connectKeys(input, this.list, () => {
      search.cancel();
      if (input.value.trim() !== (this.matches?.parameters.text ?? "")) this.search(input.value.trim());
      return this.matches?.pending;
    });
    this.element = sideBar("Series", [input, this.list], this.refreshSoon);
    const timer = setInterval(() => { this.reloadEmpty(); if (!showsTypes) this.refresh(); }, REFRESH_MS);
    signal.addEventListener("abort", () => { clearInterval(timer); search.cancel(); this.refreshSoon.cancel(); });
    this.draw();
  }

  // Loads everything again, because a statement may have changed the schema.
  reload() {
    this.listings.clear();
    this.search(this.matches?.parameters.text);
  }

  // Whoever looks at an empty tree or database waits for the first points.
  reloadEmpty() {
    for (const [path, listing] of this.listings) {
      if (listing.total === 0 && !listing.pending && !document.hidden) listing.more().then(() => path === "root" && listing.total && this.onFilled?.());
    }
  }

  search(text) {
    this.searching?.abort();
    this.searching = new AbortController();
    this.matches = text ? new Listing("/api/search", { text }, AbortSignal.any([this.signal, this.searching.signal]), () => this.draw()) : null;
    this.matches?.more();
    this.draw();
  }

  below(path) {
    if (!this.listings.has(path)) {
      const listing = new Listing("/api/tree", { parent: path }, this.signal, () => {
        // An only child is expanded together with its parent.
        if (listing.total === 1 && !listing.rows[0].is_series) expanded.add(listing.rows[0].path);
        this.draw();
      });
      this.listings.set(path, listing);
      listing.more();
    }
    return this.listings.get(path);
  }

  // Highlights these series, {path, color}.
  mark(series) {
    this.colors = new Map(series.map(({ path, color }) => [path, color]));
    this.draw();
  }

  reveal(names) {
    for (let length = 2; length < names.length; length += 1) expanded.add(sqlPath(names.slice(0, length)));
    this.draw();
  }

  // The names of a numeric series near the top of a subtree, or null. Throws if the tree cannot be loaded.
  async firstSeries(path) {
    const waiting = [path];
    for (let count = 0; waiting.length && count < FIRST_SERIES_REQUESTS; count += 1) {
      const listing = this.below(waiting.shift());
      await listing.pending;
      if (listing.error) throw listing.error;
      const series = listing.rows.filter((row) => row.is_series);
      await this.loadNewest(series);
      const found = series.find(({ path }) => NUMERIC.has(this.typeOf(path)));
      if (found) return found.names;
      waiting.unshift(...listing.rows.filter((row) => !row.is_series).map(({ path }) => path));
    }
    return null;
  }

  get isEmpty() { return this.below("root").total === 0; }

  draw() {
    this.cells = [];
    redraw(this.list, ...(this.matches ? this.matchRows() : this.childRows("root", 0)));
    this.refreshSoon();
  }

  childRows(path, level) {
    const listing = this.below(path);
    const rows = listing.rows.flatMap((row) => [this.row(row, level), ...(!row.is_series && expanded.has(row.path) ? this.childRows(row.path, level + 1) : [])]);
    return [...rows, this.end(listing, level, level ? "No series" : "There are no series yet.")];
  }

  matchRows() {
    const { rows, total, parameters } = this.matches;
    const device = (row) => row?.names.slice(1, -1).join(" / ");
    return [
      total ? h("p", { class: "total" }, `${counted(total, "series", "series")} found`) : null,
      ...rows.flatMap((row, at) => [
        device(row) === device(rows[at - 1]) ? null : h("p", { class: "device", title: device(row) }, device(row)),
        this.row(row, 0),
        row.labels.length ? h("p", { class: "about" }, row.labels.join(" · ")) : null,
      ]),
      this.end(this.matches, 0, `No series matches “${parameters.text}”.`),
    ];
  }

  // What follows the rows of a listing: its state, or a button for the next page.
  end(listing, level, emptyText) {
    const more = () => { listing.more(); this.draw(); };
    const left = listing.total - listing.rows.length;
    let element = null;
    if (listing.error) element = failed(listing.error, more);
    else if (listing.pending) element = loading();
    else if (!listing.total) element = empty(emptyText);
    else if (left > 0) element = h("button", { class: "more", role: "treeitem", "aria-level": String(level + 1), onclick: more }, `${left.toLocaleString("en")} more`);
    element?.style.setProperty("--level", level);
    return element;
  }

  row(row, level) {
    const common = { role: "treeitem", "data-key": row.path, title: row.path, "aria-level": String(level + 1), style: { "--level": level } };
    const name = h("span", { class: "name" }, row.names.at(-1));
    if (!row.is_series) {
      const toggle = () => {
        // A node that is expanded again shows the series that were created meanwhile.
        if (!expanded.delete(row.path)) { expanded.add(row.path); this.listings.delete(row.path); }
        this.draw();
      };
      const count = row.count && h("span", { class: "count", "aria-hidden": "true", title: counted(row.count, "series", "series") }, row.count.toLocaleString("en"));
      return h("button", { ...common, class: "node", "aria-expanded": String(expanded.has(row.path)), onclick: toggle }, icon("right"), name, count);
    }
    const color = this.colors.get(row.path);
    const cell = h("span", { class: "value" });
    const age = h("span", { class: "age" });
    const mark = h("span", { class: "ahead" });
    this.cells.push({ row, cell, age, mark });
    this.fill({ row, cell, age, mark });
    return h("button", { ...common, class: "series", "aria-selected": String(Boolean(color)), onclick: () => this.onChoose(row.names) },
      h("i", { class: "dot", style: color ? { background: color, "border-color": color } : {} }), name, cell, age, mark);
  }

  typeOf(path) { return (this.newest.get(path) ?? this.ahead.get(path))?.type; }

  fill({ row, cell, age, mark }) {
    if (this.showsTypes) {
      cell.textContent = this.typeOf(row.path) ?? "";
      return;
    }
    const point = this.newest.get(row.path);
    const shown = point && (NUMERIC.has(point.type) ? number(typed(point.text, point.type)) : valueText(point.text, point.type));
    cell.textContent = shown ?? "";
    cell.title = point ? `${point.text}, ${ago(point.ns)} (${time(point.ns)})` : "";
    const isOld = Boolean(point) && this.isOld(row.path);
    cell.classList.toggle("old", isOld);
    age.textContent = isOld ? ago(point.ns) : "";
    const future = this.ahead.get(row.path);
    mark.textContent = future ? "ahead" : "";
    mark.title = future ? `This series has points in the future, up to ${time(future.ns)}. Check the clock and the time zone of its device.` : "";
  }

  // A value counts as old until the interval of its series is known.
  isOld(path) {
    const limit = OUTAGE_FACTOR * (this.intervals.get(path)?.ms ?? 0);
    return ageMs(this.newest.get(path)) > Math.min(ALWAYS_OLD_MS, Math.max(NEVER_OLD_MS, limit));
  }

  // Measures the intervals of series that seem old, but only once for each newest point.
  async loadIntervals(rows) {
    for (const { path, names } of rows) {
      const point = this.newest.get(path);
      if (!point || !this.isOld(path) || ageMs(point) > ALWAYS_OLD_MS || this.intervals.get(path)?.ns === point.ns) continue;
      this.intervals.set(path, { ms: await newestInterval(names, this.signal), ns: point.ns });
    }
  }

  // Updates the newest values of the visible series. Values that could not be updated are struck through.
  async refresh() {
    if (document.hidden) return;
    if (this.isRefreshing) return this.refreshSoon();
    const isVisible = ({ cell }) => { const box = cell.parentNode.getBoundingClientRect(); return box.bottom > 0 && box.top < innerHeight; };
    this.isRefreshing = true;
    try {
      const rows = this.cells.filter(isVisible).map(({ row }) => row);
      await this.loadNewest(rows);
      if (!this.showsTypes) await this.loadIntervals(rows);
      this.list.classList.remove("stale");
    } catch (error) {
      if (!isAbort(error)) this.list.classList.add("stale");
    }
    this.isRefreshing = false;
    this.cells.forEach((each) => this.fill(each));
  }

  async loadNewest(rows) {
    if (!rows.length) return;
    const selection = `SELECT LAST ${rows.map(({ names }) => belowRoot(names)).join(", ")} FROM root`;
    const load = async (points, comparison) => {
      const { times, columns: [paths, texts, types] } = await run(`${selection} WHERE time ${comparison} ${END_OF_PRESENT}`, { signal: this.signal, skip_missing: true });
      // Points may have been deleted, or may no longer be in the future.
      rows.forEach(({ path }) => points.delete(path));
      paths?.forEach((path, at) => points.set(sqlPath(namesOf(path)), { text: texts[at].slice(0, 200), type: types[at], ns: toNs(times[at]) }));
    };
    await Promise.all([load(this.newest, "<="), load(this.ahead, ">")]);
  }
}
