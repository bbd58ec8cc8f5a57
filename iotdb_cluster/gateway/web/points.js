// Loads the points of one series for a chart, and only as many as its width can show.

import { NUMERIC, run, toCluster, toMs } from "./api.js";
import { belowRoot, sqlPath } from "./paths.js";
import { valueText } from "./table.js";

const DAY = 864e5;
const STEPS = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1e3, 2e3, 5e3, 1e4, 15e3, 3e4, 6e4, 12e4, 3e5, 6e5, 9e5, 18e5, 36e5, 72e5, 108e5, 216e5, 432e5, DAY];
const CHANGES_MAX = 5000;
const CHANGE_POINTS_MAX = 200000; // The node reads all points into memory to find the changes.
const CAST_AVG = "avg of decimals"; // Slower than avg, which refuses integers beyond 2^53.

function select(names, functions, rest, options) {
  const path = belowRoot(names);
  const call = (name) => (name === CAST_AVG ? `avg(CAST(${path} AS DOUBLE))` : name ? `${name}(${path})` : path);
  return run(`SELECT ${functions.map(call).join(", ")} FROM root ${rest}`, options);
}

const firstRow = (result) => result.columns.map((column) => column[0] ?? null);
const within = ({ from, to }) => `WHERE time >= ${toCluster(from)} AND time < ${toCluster(to)}`;

// The type of a series, and the times of its first and last point in milliseconds; null without points.
export async function describe(names, signal) {
  const result = await select(names, ["min_time", "max_time", "last_value"], "", { signal });
  if (!result.names.length) throw new Error(`${sqlPath(names)} does not exist, or you may not read it.`);
  const [first, last] = firstRow(result).slice(0, 2).map((time) => (time === null ? null : toMs(time)));
  return { type: result.types[2], first, last };
}

export const countOf = async (names, range, signal) => firstRow(await select(names, ["count"], within(range), { signal }))[0] ?? 0;

// A track for the chart, with `summary`: the count, and for numbers the minimum, mean and maximum.
export async function trackOf(names, range, width, signal) {
  const { type, last } = await describe(names, signal);
  return NUMERIC.has(type) ? lineOf(names, type, range, width, signal) : { ...(await statesOf(names, type, range, width, signal)), last };
}

// Raw points if the chart is wide enough for them, else mean, minimum and maximum of each interval.
async function lineOf(names, type, range, width, signal) {
  const bounds = type === "INT64" ? firstRow(await select(names, ["min_value", "max_value"], within(range), { signal })) : [];
  const avg = bounds.every((bound) => Math.abs(Number(bound)) < 2 ** 53) ? "avg" : CAST_AVG;
  const summary = firstRow(await select(names, ["count", "min_value", avg, "max_value"], within(range), { signal }));
  const isRaw = summary[0] <= width;
  const options = { signal, limit: 2 * width };
  const found = await (isRaw ? select(names, [""], within(range), options) : select(names, [avg, "min_value", "max_value"], windows(range, width), options));
  const [values, least, greatest] = found.columns;
  return { summary, times: found.times, values, least, greatest };
}

// Every change of state, so that a short alarm is not lost. If there are too many, the last state of each interval.
async function statesOf(names, type, range, width, signal) {
  const [count, [before]] = await Promise.all([
    countOf(names, range, signal),
    select(names, ["last_value"], `WHERE time < ${toCluster(range.from)}`, { signal }).then(firstRow),
  ]);
  let found = null;
  if (count <= CHANGE_POINTS_MAX) found = await select(names, [count <= CHANGES_MAX ? "" : "change_points"], within(range), { signal, limit: CHANGES_MAX });
  const isSampled = !found || found.is_cut;
  if (isSampled) found = await select(names, ["last_value"], windows(range, width), { signal, limit: 2 * width });
  const state = (value) => (value === null || type === "BOOLEAN" ? value : valueText(value, type));
  return { summary: [count], isStates: true, isSampled, before: state(before), times: found.times, values: found.columns[0].map(state) };
}

function windows(range, width) {
  const least = (range.to - range.from) / (width / 2);
  const step = STEPS.find((each) => each >= least) ?? Math.ceil(least / DAY) * DAY;
  return `GROUP BY ([${toCluster(Math.floor(range.from / step) * step)}, ${toCluster(range.to)}), ${step}ms)`;
}
