// Saves the series of a chart as a CSV file, either with every point or with one row for each interval.
// Each row begins with its local time and its offset from UTC, as console/downloads.py writes them.

import { NUMERIC, csvOf, saveFile, timeSql, toCluster } from "./api.js";
import { HOUR, ofClock, ofDays, ofMonths, runsOf } from "./calendar.js";
import { localTime, offsetText } from "./dom.js";
import { belowRoot, selectOf, sqlPath } from "./paths.js";
import { describe, groupBy, meanOf } from "./points.js";

// `text` names an interval for the user, and `suffix` in the name of the file.
export const INTERVALS = [
  ["second", "1s", ofClock(1e3)],
  ["minute", "1m", ofClock(6e4)],
  ["10 minutes", "10m", ofClock(6e5)],
  ["15 minutes", "15m", ofClock(9e5)],
  ["hour", "1h", ofClock(HOUR)],
  ["day", "1d", ofDays(1)],
  ["week", "1w", ofDays(7)],
  ["month", "1mo", ofMonths(1)],
].map(([text, suffix, interval]) => ({ text, suffix, ...interval }));
// Empty intervals get a row too, so even a few points could fill the memory of the browser.
const INTERVALS_MAX = 1e6;

// A cell as it stands in the file, with its quotes, and the character that ends it.
const CELL = /((?:"[^"]*")+|[^,\n]*)([,\n])/gy;
const TIME_CELLS = 2;
const BYTE_ORDER_MARK = "\ufeff";

const query = (sql) => csvOf("/api/sql/download", { body: sql });
const offsetOf = (row) => row[1].slice('"UTC'.length, -1);
const msOf = (row) => Date.parse(row[0].slice(1, -1).replace(" ", "T") + offsetOf(row));
const saveRows = (rows, name) => saveFile(new Blob([BYTE_ORDER_MARK].concat(rows.map((row) => `${row.join(",")}\n`)), { type: "text/csv" }), name);

// Each of `series` has `names`. One that `isHeld` has its value in every row, and a row at the start of the range for the
// value that holds there. SQL cannot say that: FILL takes all columns or none, and adds no row.
export async function saveChart(chosen, range, name) {
  const series = await described(chosen);
  const [from, to] = [range.from, range.to].map(timeSql);
  const points = await query(`${selectOf(series.map(({ names }) => names))} WHERE time >= ${from} AND time < ${to}`);
  if (!series.some(({ isHeld }) => isHeld)) return saveFile(points, name);
  const held = await Promise.all(series.map((one) => (one.isHeld && range.from < Date.now() ? lastCellBefore(one, from) : "")));
  const [headings, ...rows] = rowsOf(await points.text());
  if (held.some(Boolean) && (!rows.length || msOf(rows[0]) > range.from)) rows.unshift([...timeCells(range.from), ...series.map(() => "")]);
  series.forEach(({ type, isHeld }, at) => {
    for (const row of isHeld ? rows : []) {
      held[at] = portable(row[TIME_CELLS + at], type, row) || held[at];
      row[TIME_CELLS + at] ||= held[at];
    }
  });
  return saveRows([headings, ...rows], name);
}

// Saves a row for each interval that the range touches: the minimum, mean and maximum of numbers, and the last of other values.
export async function saveIntervals(chosen, range, interval, name) {
  const count = Math.ceil((range.to - range.from) / interval.ms);
  if (count > INTERVALS_MAX) {
    throw new Error(`One row per ${interval.text} would give ${count.toLocaleString("en")} rows, and the limit is ${INTERVALS_MAX.toLocaleString("en")}. Choose a longer interval or a shorter range.`);
  }
  const runs = runsOf(range, interval);
  const tables = await Promise.all((await described(chosen)).map((one) => intervalTable(one, runs)));
  return saveRows(tables[0].map((row, at) => [...row, ...tables.slice(1).flatMap((table) => table[at].slice(TIME_CELLS))]), name);
}

// Adds the `type` of each series. Throws if one is missing or may not be read, because the file would lack its column.
const described = (series) => Promise.all(series.map(async (one) => ({ ...one, type: (await describe(one.names)).type })));

// The headings and the rows of one series. Each row begins with the start of its interval.
async function intervalTable(series, runs) {
  const { names, type, isHeld } = series;
  const range = { from: runs[0].from, to: runs.at(-1).to };
  const before = isHeld ? await lastCellBefore(series, timeSql(range.from)) : "";
  const path = belowRoot(names);
  const exactMean = NUMERIC.has(type) ? (await meanOf({ ...series, before }, range))(path) : null;
  // As a DOUBLE, the FLOAT 20.1 is 20.100000381469727.
  const mean = type === "FLOAT" ? `CAST(${exactMean} AS FLOAT)` : exactMean;
  // With its alias, the time of the first point comes as a number.
  const columns = [`last_value(${path})`, ...(mean ? [`min_time(${path}) AS first_time`, `min_value(${path})`, mean, `max_value(${path})`] : [])];
  const files = await Promise.all(runs.map(async (run) => (await query(`SELECT ${columns.join(", ")} FROM root ${groupBy(run)}`)).text()));
  const parts = files.map(rowsOf);
  const headings = (mean ? ["min", "mean", "max"] : ["last"]).map((figure) => `"${figure}(${sqlPath(names).replaceAll('"', '""')})"`);
  let previous = before;
  const figures = parts.flatMap((rows) => rows.slice(1)).map((row) => {
    const [start, offset, last, firstTime, min, average, max] = row;
    // A held value also counts in the next interval, unless a point replaces it at the very start.
    const isCarried = isHeld && msOf(row) <= Date.now() && !(firstTime && BigInt(firstTime) === toCluster(msOf(row)));
    const carried = isCarried ? previous : "";
    previous = portable(last, type, row) || previous;
    return [start, offset, ...(mean ? [extreme(min, carried, -1), average, extreme(max, carried, 1)] : [last || carried])];
  });
  return [[...parts[0][0].slice(0, TIME_CELLS), ...headings], ...figures];
}

// The greater of two cells with numbers, or the lesser one if `sign` is -1. An empty cell does not count.
function extreme(cell, other, sign) {
  if (!cell || !other) return cell || other;
  const [first, second] = [cell, other].map((text) => (/^-?\d+$/.test(text) ? BigInt(text) : Number(text.replace("inf", "Infinity"))));
  return (sign > 0 ? second > first : second < first) ? other : cell;
}

async function lastCellBefore({ names, type }, end) {
  const [, row] = rowsOf(await (await query(`${selectOf([names])} WHERE time < ${end} ORDER BY time DESC LIMIT 1`)).text());
  return row ? portable(row[TIME_CELLS], type, row) : "";
}

// A cell that means the same in any other row. A TIMESTAMP without an offset relies on that of its own row.
const portable = (cell, type, row) => (type === "TIMESTAMP" ? cell.replace(/( [\d:.]+)"$/, `$1${offsetOf(row)}"`) : cell);

function rowsOf(text) {
  const rows = [[]];
  for (const [, cell, end] of text.matchAll(CELL)) {
    rows.at(-1).push(cell);
    if (end === "\n") rows.push([]);
  }
  return rows.slice(0, -1);
}

function timeCells(ms) {
  const [clock, fraction = "000"] = localTime(BigInt(ms) * 1000000n).split(".");
  return [`"${clock}.${fraction}"`, `"UTC${offsetText(ms)}"`];
}
