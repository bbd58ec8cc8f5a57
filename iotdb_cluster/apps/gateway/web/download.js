// Saves the series of a chart as a CSV file, either with every point or with one row for each interval.

import { NUMERIC, csvOf, saveFile, toCluster } from "./api.js";
import { time } from "./dom.js";
import { wholeIntervals } from "./intervals.js";
import { belowRoot, selectOf, sqlPath } from "./paths.js";
import { describe, meanOf } from "./points.js";

// Empty intervals get a row too, so even a few points could fill the memory of the browser.
const INTERVALS_MAX = 1e6;

// A cell as it stands in the file, with its quotes, and the character that ends it.
const CELL = /((?:"[^"]*")+|[^,\n]*)([,\n])/gy;

const query = (sql) => csvOf("/rest/v2/query", { body: { sql } });
const msOf = (cell) => Date.parse(cell.replaceAll('"', ""));
const saveRows = (rows, name) => saveFile(new Blob(rows.map((row) => `${row.join(",")}\n`), { type: "text/csv" }), name);

// Each of `series` has `names`. One that `isHeld` has its value in every row, and one that `beginsEarlier` shows its last
// value before the range. SQL cannot say that: FILL takes all columns or none, and adds no row for the start of the range.
export async function saveChart(series, range, name) {
  const [from, to] = [range.from, range.to].map(toCluster);
  const points = await query(`${selectOf(series.map(({ names }) => names))} WHERE time >= ${from} AND time < ${to}`);
  if (!series.some(({ isHeld, beginsEarlier }) => isHeld || beginsEarlier)) return saveFile(points, name);
  const earlier = await Promise.all(series.map(({ names, beginsEarlier }) => (beginsEarlier ? lastCellBefore(names, from) : "")));
  const [headings, ...rows] = rowsOf(await points.text());
  if (earlier.some(Boolean)) {
    if (!rows.length || msOf(rows[0][0]) > range.from) rows.unshift([timeCell(range.from), ...series.map(() => "")]);
    earlier.forEach((cell, at) => { rows[0][at + 1] ||= cell; });
  }
  series.forEach(({ isHeld }, at) => {
    for (let row = 1; isHeld && row < rows.length; row += 1) rows[row][at + 1] ||= rows[row - 1][at + 1];
  });
  return saveRows([headings, ...rows], name);
}

// Saves a row for each interval that the range touches: the minimum, mean and maximum of numbers, and the last of other values.
export async function saveIntervals(series, range, interval, name) {
  const whole = wholeIntervals(range, interval);
  const count = Math.round((whole.to - whole.from) / interval.ms);
  if (count > INTERVALS_MAX) {
    throw new Error(`One row per ${interval.text} would give ${count.toLocaleString("en")} rows, and the limit is ${INTERVALS_MAX.toLocaleString("en")}. Choose a longer interval or a shorter range.`);
  }
  const tables = await Promise.all(series.map((one) => intervalTable(one, whole, interval)));
  return saveRows(tables[0].map(([start], at) => [start, ...tables.flatMap((table) => table[at].slice(1))]), name);
}

// The headings and the rows of one series. Each row begins with the start of its interval.
async function intervalTable({ names, isHeld }, range, interval) {
  const [from, to] = [range.from, range.to].map(toCluster);
  const [{ type }, before] = await Promise.all([describe(names), isHeld ? lastCellBefore(names, from) : ""]);
  const path = belowRoot(names);
  const mean = NUMERIC.has(type) ? await meanOf({ names, type, isHeld, before }, range) : null;
  // With its alias, the time of the first point comes as a number.
  const columns = [`last_value(${path})`, ...(mean ? [`min_time(${path}) AS first_time`, `min_value(${path})`, mean(path), `max_value(${path})`] : [])];
  const [, ...rows] = rowsOf(await (await query(`SELECT ${columns.join(", ")} FROM root GROUP BY ([${from}, ${to}), ${interval.sql})`)).text());
  const headings = (mean ? ["min", "mean", "max"] : ["last"]).map((figure) => `"${figure}(${sqlPath(names).replaceAll('"', '""')})"`);
  let previous = before;
  const figures = rows.map(([start, last, firstTime, min, average, max]) => {
    // A held value also counts in the next interval, unless a point replaces it at the very start.
    const isCarried = isHeld && msOf(start) <= Date.now() && !(firstTime && BigInt(firstTime) === toCluster(msOf(start)));
    const carried = isCarried ? previous : "";
    previous = last || previous;
    return mean ? [start, extreme(min, carried, -1), average, extreme(max, carried, 1)] : [start, last || carried];
  });
  return [['"Time"', ...headings], ...figures];
}

// The greater of two cells with numbers, or the lesser one if `sign` is -1. An empty cell does not count.
function extreme(cell, other, sign) {
  if (!cell || !other) return cell || other;
  const [first, second] = [cell, other].map((text) => (/^-?\d+$/.test(text) ? BigInt(text) : Number(text.replace("inf", "Infinity"))));
  return (sign > 0 ? second > first : second < first) ? other : cell;
}

async function lastCellBefore(names, end) {
  const [, row] = rowsOf(await (await query(`${selectOf([names])} WHERE time < ${end} ORDER BY time DESC LIMIT 1`)).text());
  return row?.[1] ?? "";
}

function rowsOf(text) {
  const rows = [[]];
  for (const [, cell, end] of text.matchAll(CELL)) {
    rows.at(-1).push(cell);
    if (end === "\n") rows.push([]);
  }
  return rows.slice(0, -1);
}

// A time as the gateway writes it: in ISO 8601, with the offset of the browser's zone.
function timeCell(ms) {
  const [clock, fraction = "000"] = time(BigInt(ms) * 1000000n).replace(" ", "T").split(".");
  const minutes = -new Date(ms).getTimezoneOffset();
  const offset = `${minutes < 0 ? "-" : "+"}${new Date(Math.abs(minutes) * 6e4).toISOString().slice(11, 16)}`;
  return `"${clock}.${fraction}${minutes ? offset : "Z"}"`;
}
