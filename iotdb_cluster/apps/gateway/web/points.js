// Loads the points of one series for a chart, and only as many as its width can show.

import { NUMERIC, run, timeSql, toCluster, toMs, user } from "./api.js";
import { DAY, HOUR, ofClock, ofDays, runsOf } from "./calendar.js";
import { NEIGHBOURS, outagesOf, stretchAt, usualInterval } from "./outages.js";
import { backticked, belowRoot, namesOf, sqlPath } from "./paths.js";
import { valueText } from "./table.js";

const STEPS = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1e3, 2e3, 5e3, 1e4, 15e3, 3e4, 6e4, 12e4, 3e5, 6e5, 9e5, 18e5, 36e5, 72e5, 108e5, 216e5, 432e5, DAY];
const CHANGES_MAX = 5000;
const CHANGE_POINTS_MAX = 200000; // The node reads all points into memory to find the changes.
// The search for states between the extremes of each window reads all points, and finds two states in each round.
const SEARCHED_POINTS_MAX = 5e6;
const SEARCH_ROUNDS_MAX = 4;
const SCHEMA_PRIVILEGES = new Set(["WRITE_SCHEMA", "CREATE_TIMESERIES", "ALL"]);
const GRANTS_MAX = 10000;
const EXTENT = ["min_time", "max_time", "count"];
// A held value lasts until the next point, however late that comes.
const HELD_MAX_GAP = "36500d";
// Only the 2020 dialect has the minimum and maximum of these types. With a CAST, all points would travel to one node.
const ORDERED_IN_2020 = new Set(["BOOLEAN", "TEXT"]);
// A later point is in the future, and must not hide the present value. Clocks of devices may be a little ahead.
export const END_OF_PRESENT = "now() + 1m";

// Each of `functions` is the name of a function, "" for the raw points, or makes an expression from the path.
function select(names, functions, rest, options) {
  const path = belowRoot(names);
  const call = (name) => (typeof name === "function" ? name(path) : name ? `${name}(${path})` : path);
  return run(`SELECT ${functions.map(call).join(", ")} FROM root ${rest}`, options);
}

const firstRow = (result) => result.columns.map((column) => column[0] ?? null);
const within = ({ from, to }) => `WHERE time >= ${timeSql(from)} AND time < ${timeSql(to)}`;
export const groupBy = ({ from, to, step }) => `GROUP BY ([${timeSql(from)}, ${timeSql(to)}), ${step})`;

// The type of a series, and the times of its first and last point in milliseconds; null without points.
export async function describe(names, signal) {
  const result = await select(names, ["min_time", "max_time", "last_value"], "", { signal, skip_missing: true });
  if (!result.names.length) throw new Error(`${sqlPath(names)} does not exist, or you may not read it.`);
  const [first, last] = firstRow(result).slice(0, 2).map((time) => (time === null ? null : toMs(time)));
  return { type: result.types[2], first, last };
}

// The time of the newest point that is not in the future, in milliseconds; null without one.
export async function newestTime(names, signal) {
  const [time] = firstRow(await select(names, ["max_time"], `WHERE time <= ${END_OF_PRESENT}`, { signal }));
  return time === null ? null : toMs(time);
}

export const countOf = async (names, range, signal) => firstRow(await select(names, ["count"], within(range), { signal }))[0] ?? 0;

// The attributes of a series, such as `unit`. There are none if the user may not see the schema.
export async function attributesOf(names, signal) {
  const result = await run(`SHOW TIMESERIES ${sqlPath(names)}`, { signal });
  return JSON.parse(result.columns[result.names.indexOf("Attributes")][0] ?? "{}");
}

// True if the user has a privilege that allows ALTER TIMESERIES on this series. The nodes check it again.
export async function mayChangeSchema(names, signal) {
  const result = await run(`LIST PRIVILEGES OF USER ${backticked(user())}`, { signal, limit: GRANTS_MAX });
  const [paths, privileges] = ["Path", "Privileges"].map((name) => result.columns[result.names.indexOf(name)]);
  const covers = (path) => namesOf((path || "root").replace(/\.\*\*$/, "")).every((name, at) => name === names[at]);
  return result.is_cut || privileges.some((privilege, at) => SCHEMA_PRIVILEGES.has(privilege) && covers(paths[at]));
}

export const unitOf = async (names, signal) => (await attributesOf(names, signal)).unit ?? "";

// The usual interval of the newest points in milliseconds, or 0 if it is unknown.
export async function newestInterval(names, signal) {
  const { times } = await select(names, [""], `WHERE time <= ${END_OF_PRESENT} ORDER BY time DESC LIMIT ${NEIGHBOURS + 1}`, { signal });
  return usualInterval((times ?? []).map(toMs).reverse());
}

// A track for the chart, with `summary`: the count, and for numbers the minimum, mean and maximum.
// With `isHeld`, each value holds until the next point. Such a track has no outages, and its mean is weighted by time.
// A line without a point in the range `isAssumed`: it may be a set point, so it shows its last value before the range.
export async function trackOf({ names, isHeld }, range, width, signal) {
  // The points beside the range tell the usual interval if the range has few points, and whether it begins in an outage.
  const [{ type, last }, earlier, later] = await Promise.all([
    describe(names, signal),
    select(names, [""], `WHERE time < ${timeSql(range.from)} ORDER BY time DESC LIMIT ${NEIGHBOURS + 1}`, { signal }),
    select(names, [""], `WHERE time >= ${timeSql(range.to)} LIMIT ${NEIGHBOURS + 1}`, { signal }),
  ]);
  const [previous] = firstRow(earlier);
  const before = NUMERIC.has(type) ? previous : stateOf(previous, type);
  const load = NUMERIC.has(type) ? lineOf : statesOf;
  const { stretches, step = 0, ...track } = await load({ names, type, isHeld, before }, range, width, signal);
  if (isHeld) return { ...track, isHeld, before, outages: [], last: Math.max(last, Date.now()) };
  if (!track.isStates && !track.summary[0] && before !== null && range.from < Date.now()) {
    return { ...track, isHeld: true, isAssumed: true, since: earlier.times[0], before, outages: [], last: Date.now() };
  }
  const all = [...rawStretches(earlier).reverse(), ...stretches, ...rawStretches(later)];
  // A line ends with its last point anyway. A band would go on.
  const now = track.isStates && !later.times.length ? Date.now() : null;
  const outages = outagesOf(all, { shortest: step, now }).filter(({ from, to }) => from < range.to && to > range.from);
  if (!track.isStates) return { ...track, outages };
  return { ...track, outages, last, before };
}

const rawStretches = ({ times }) => times.map((time) => stretchAt(toMs(time)));
const stateOf = (value, type) => (value === null || type === "BOOLEAN" ? value : valueText(value, type));

// The windows that have points: their `times` and `ends` within the range, a column for each function, and their `stretches`.
// `filter` is an additional condition.
async function windowsOf(names, functions, range, width, { filter, ...options }) {
  const least = (range.to - range.from) / (width / 2);
  const step = STEPS.find((each) => each >= least) ?? Math.ceil(least / DAY) * DAY;
  const load = (run) => select(names, [...EXTENT, ...functions], `${within(range)} ${filter ? `AND ${filter} ` : ""}${groupBy(run)}`, { ...options, limit: 2 * width });
  const results = await Promise.all(runsOf(range, windowInterval(step)).map(load));
  const [firsts, lasts, counts, ...columns] = results[0].columns.map((_, place) => results.flatMap((result) => result.columns[place]));
  const bounds = [toCluster(range.from), ...results.flatMap(({ times }) => times).slice(1).map(BigInt), toCluster(range.to)];
  const filled = [...counts.keys()].filter((at) => counts[at]);
  return {
    step,
    times: filled.map((at) => bounds[at]),
    ends: filled.map((at) => bounds[at + 1]),
    columns: columns.map((column) => filled.map((at) => column[at])),
    stretches: filled.map((at) => ({ first: toMs(firsts[at]), last: toMs(lasts[at]), count: counts[at] })),
  };
}

// The nodes keep statistics for whole hours of UTC. In a zone such as India's, long windows begin at the next such hour.
function windowInterval(step) {
  const interval = step < DAY ? ofClock(step) : ofDays(step / DAY);
  const next = (time) => Math.ceil(interval.next(Math.floor(time / HOUR) * HOUR) / HOUR) * HOUR;
  return step < HOUR ? interval : { ...interval, next };
}

// The expression for the mean. The aggregates refuse integers beyond 2^53 without a CAST, which makes them slower.
export async function meanOf({ names, type, isHeld, before }, range, signal) {
  const bounds = type === "INT64" ? [before, ...firstRow(await select(names, ["min_value", "max_value"], within(range), { signal }))] : [];
  const needsCast = bounds.some((bound) => Math.abs(Number(bound)) >= 2 ** 53);
  return (path) => {
    const argument = needsCast ? `CAST(${path} AS DOUBLE)` : path;
    return isHeld ? `time_weighted_avg(${argument}, 'max_gap'='${HELD_MAX_GAP}')` : `avg(${argument})`;
  };
}

// Math.min and Math.max take no BigInt, and count null as 0.
const lesser = (a, b) => (a === null || (b !== null && b < a) ? b : a);
const greater = (a, b) => (a === null || (b !== null && b > a) ? b : a);

// Raw points if the chart is wide enough for them, else mean, minimum and maximum of each window.
async function lineOf(series, range, width, signal) {
  const { names, isHeld, before } = series;
  const functions = [await meanOf(series, range, signal), "min_value", "max_value"];
  const [count, first, mean, min, max] = firstRow(await select(names, ["count", "min_time", ...functions], within(range), { signal }));
  const beginsWithPoint = first !== null && toMs(first) === range.from;
  const initial = isHeld && !beginsWithPoint && range.from < Date.now() ? before : null;
  const summary = [count, lesser(min, initial), mean, greater(max, initial)];
  if (count <= width) {
    const raw = await select(names, [""], within(range), { signal, limit: 2 * width });
    return { summary, times: raw.times, values: raw.columns[0], stretches: rawStretches(raw) };
  }
  if (isHeld) return { summary, ...heldWindows(await windowsOf(names, [...functions, "last_value"], range, width, { signal }), initial) };
  const { columns: [values, least, greatest], ...windows } = await windowsOf(names, functions, range, width, { signal });
  return { summary, values, least, greatest, ...windows };
}

// After a window, its last value holds, not its mean. That value also counts for the extremes of the next window.
function heldWindows({ times, ends, stretches, columns: [means, minima, maxima, lasts] }, initial) {
  const rows = times.flatMap((time, at) => {
    const previous = at ? lasts[at - 1] : initial;
    const held = stretches[at].first > toMs(time) ? previous : null;
    const last = lasts[at];
    // A window in the future has no time-weighted mean.
    const row = [time, means[at] ?? last, lesser(minima[at], held), greater(maxima[at], held)];
    return times[at + 1] === ends[at] ? [row] : [row, [ends[at], last, last, last]];
  });
  const column = (at) => rows.map((row) => row[at]);
  return { times: column(0), values: column(1), least: column(2), greatest: column(3) };
}

// Every change of state, so that a short alarm is not lost. If there are too many, a few states of each window.
async function statesOf({ names, type }, range, width, signal) {
  const count = await countOf(names, range, signal);
  const band = ({ times, columns }) => ({ summary: [count], isStates: true, times, values: columns[0].map((value) => stateOf(value, type)) });
  if (count <= CHANGES_MAX) {
    const raw = await select(names, [""], within(range), { signal, limit: CHANGES_MAX });
    return { ...band(raw), stretches: rawStretches(raw) };
  }
  const changes = count <= CHANGE_POINTS_MAX ? await select(names, ["change_points"], within(range), { signal, limit: CHANGES_MAX }) : null;
  const isSampled = !changes || changes.is_cut;
  const extremes = type === "BLOB" ? [] : ["min_value", "max_value"];
  const functions = isSampled ? ["first_value", "last_value", ...extremes] : [];
  const windows = await windowsOf(names, functions, range, width, { signal, dialect: ORDERED_IN_2020.has(type) ? "2020" : "current" });
  const { stretches, step } = windows;
  if (!isSampled) return { ...band(changes), stretches, step };
  const { inner, mayHideStates } = await innerStates({ names, type }, windows, range, width, signal);
  return { ...band(sampledStates(windows, inner)), isSampled, mayHideStates, stretches, step };
}

// All states of each window, as far as they can be found. The statistics of the nodes give the least and the greatest, but
// FAULT lies between CLEAN and RUN. So each round leaves out the two extremes of the whole range, and asks for the extremes
// of the remaining points. A window is complete once its two extremes are equal.
async function innerStates({ names, type }, windows, range, width, signal) {
  let [, , minima, maxima] = windows.columns;
  if (!minima) return { inner: windows.times.map(() => []), mayHideStates: true };
  const inner = new Map(windows.times.map((time, at) => [time, [minima[at], maxima[at]]]));
  const mixed = () => [...minima.keys()].filter((at) => minima[at] !== maxima[at]);
  const span = windows.stretches.slice(mixed()[0], mixed().at(-1) + 1);
  const canSearch = ["TEXT", "STRING"].includes(type) && span.reduce((all, { count }) => all + count, 0) <= SEARCHED_POINTS_MAX;
  const extremes = ["min_value", "max_value"].map((name) => (path) => `${name}(CAST(${path} AS STRING))`);
  const known = [];
  for (let round = 0; canSearch && mixed().length && round < SEARCH_ROUNDS_MAX; round += 1) {
    known.push(minima.reduce(lesser), maxima.reduce(greater));
    const literals = known.map((state) => `'${state.replaceAll("'", "''")}'`).join(", ");
    const times = `time >= ${timeSql(Math.floor(span[0].first))} AND time < ${timeSql(Math.floor(span.at(-1).last) + 1)}`;
    const rest = await windowsOf(names, extremes, range, width, { signal, filter: `${times} AND ${belowRoot(names)} NOT IN (${literals})` });
    [minima, maxima] = rest.columns;
    rest.times.forEach((time, at) => inner.get(time)?.push(minima[at], maxima[at]));
  }
  return { inner: [...inner.values()], mayHideStates: type !== "BOOLEAN" && mixed().length > 0 };
}

// The timestamps of the `states` within a window are unknown, so they are placed between its first and its last point.
function sampledStates({ stretches, columns: [firsts, lasts] }, states) {
  const points = stretches.flatMap(({ first, last }, at) => {
    const inner = [...new Set(states[at])].filter((state) => state !== firsts[at] && state !== lasts[at]);
    const interval = (last - first) / (inner.length + 1);
    return [firsts[at], ...inner, lasts[at]].map((state, position) => ({ state, ms: Math.round(first + position * interval) }));
  });
  return { times: points.map(({ ms }) => toCluster(ms)), columns: [points.map(({ state }) => state)] };
}
