// A result as a table. Rows are created only when the user scrolls to them.

import { NUMERIC, toNs } from "./api.js";
import { day, h, time } from "./dom.js";

const ROWS_AT_ONCE = 200;

export const rowCount = (result) => (result.times ?? result.columns[0] ?? []).length;

// A value with all its digits.
export const valueText = (value, type) => (type === "TIMESTAMP" ? time(toNs(value)) : type === "DATE" ? day(value) : String(value));

function cell(value, type) {
  const text = value === null ? h("i", { class: "null" }, "null") : valueText(value, type);
  return h("td", { class: NUMERIC.has(type) ? "number" : type === "TIMESTAMP" ? "time" : "", title: text.length > 40 ? text : null }, text);
}

// The series' name stands out, and the rest of its path is above it.
export function heading(name, type) {
  const [, device, last] = /^root\.([^(]+)\.(`(?:[^`]|``)+`|[^.\s]+)$/.exec(name) ?? [];
  return h("th", { title: type ? `${name} (${type})` : name, class: NUMERIC.has(type) ? "number" : "" }, device ? [h("small", {}, device), last] : name.replaceAll("(root.", "("));
}

export function table(result) {
  const { times, names, types, columns } = result;
  const body = h("tbody", {});
  const more = () => {
    const end = Math.min(rowCount(result), body.rows.length + ROWS_AT_ONCE);
    for (let at = body.rows.length; at < end; at += 1) body.append(h("tr", {}, times && cell(times[at], "TIMESTAMP"), columns.map((column, place) => cell(column[at], types[place]))));
  };
  more();
  return h("div", { class: "rows", tabIndex: 0, onscroll: ({ target }) => target.scrollTop + target.clientHeight > target.scrollHeight - 400 && more() },
    h("table", {}, h("thead", {}, h("tr", {}, times && h("th", {}, "Time"), names.map((name, at) => heading(name, types[at])))), body));
}
