// Saves the series of a chart as a CSV file that has what the chart shows.

import { csvOf, saveFile, toCluster } from "./api.js";
import { time } from "./dom.js";
import { selectOf } from "./paths.js";

// A cell as it stands in the file, with its quotes, and the character that ends it.
const CELL = /((?:"[^"]*")+|[^,\n]*)([,\n])/gy;

const query = (sql) => csvOf("/rest/v2/query", { body: { sql } });

// Each of `series` has `names`. One that `isHeld` has its value in every row, and one that `beginsEarlier` shows its last
// value before the range. SQL cannot say that: FILL takes all columns or none, and adds no row for the start of the range.
export async function saveChart(series, range, name) {
  const [from, to] = [range.from, range.to].map(toCluster);
  const points = await query(`${selectOf(series.map(({ names }) => names))} WHERE time >= ${from} AND time < ${to}`);
  if (!series.some(({ isHeld, beginsEarlier }) => isHeld || beginsEarlier)) return saveFile(points, name);
  const earlier = await Promise.all(series.map(({ names, beginsEarlier }) => (beginsEarlier ? lastCellBefore(names, from) : "")));
  const [headings, ...rows] = rowsOf(await points.text());
  if (earlier.some(Boolean)) {
    if (!rows.length || Date.parse(rows[0][0].replaceAll('"', "")) > range.from) rows.unshift([timeCell(range.from), ...series.map(() => "")]);
    earlier.forEach((cell, at) => { rows[0][at + 1] ||= cell; });
  }
  series.forEach(({ isHeld }, at) => {
    for (let row = 1; isHeld && row < rows.length; row += 1) rows[row][at + 1] ||= rows[row - 1][at + 1];
  });
  return saveFile(new Blob([headings, ...rows].map((row) => `${row.join(",")}\n`), { type: "text/csv" }), name);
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
