// Tables. On a phone, one that is too wide is stacked: each value gets a line of its own, beside its column's name.

import { NUMERIC, toNs } from "./api.js";
import { day, h, isoTime, time } from "./dom.js";

const ROWS_AT_ONCE = 200;
const TIME_TYPES = new Set(["TIMESTAMP", "ISO_TIME"]);
// A name may have dots inside its quotes. Only the 2020 dialect has double quotes.
const NAME = /(?:`(?:[^`]|``)+`|"[^"]*"|[^.`"(\s]+)/.source;
const SERIES = new RegExp(`^root\\.(${NAME}(?:\\.${NAME})*)\\.(${NAME})$`);

export const rowCount = (result) => (result.times ?? result.columns[0] ?? []).length;

// A value with all its digits. An ISO_TIME is in the browser's zone already.
export function valueText(value, type) {
  if (type === "TIMESTAMP") return time(toNs(value));
  if (type === "ISO_TIME") return isoTime(value);
  return type === "DATE" ? day(value) : String(value);
}

function cell(value, type, name) {
  const text = value === null ? h("i", { class: "null" }, "null") : valueText(value, type);
  const kind = NUMERIC.has(type) ? "number" : TIME_TYPES.has(type) ? "time" : "";
  return h("td", { class: kind, "data-label": name.replace(/\broot\./g, ""), title: text.length > 40 ? text : null }, text);
}

// The series' name stands out, and the rest of its path is above it.
export function heading(name, type, typeName = type) {
  const [, device, last] = SERIES.exec(name) ?? [];
  return h("th", { title: typeName ? `${name} (${typeName})` : name, class: NUMERIC.has(type) ? "number" : "" }, device ? [h("small", {}, device), last] : name.replaceAll("(root.", "("));
}

// The result of a query. Rows are created only when the user scrolls to them.
export function table(result, signal) {
  const { times, names, types, typeNames = types, columns } = result;
  const body = h("tbody", {});
  const element = h("div", { class: "rows", tabIndex: 0 },
    h("table", {}, h("thead", {}, h("tr", {}, times && h("th", {}, "Time"), names.map((name, at) => heading(name, types[at], typeNames[at])))), body));

  function addRows() {
    const end = Math.min(rowCount(result), body.rows.length + ROWS_AT_ONCE);
    for (let at = body.rows.length; at < end; at += 1) {
      body.append(h("tr", {}, times && cell(times[at], "TIMESTAMP", "Time"), columns.map((column, place) => cell(column[at], types[place], names[place]))));
    }
  }

  function stackIfTooWide() {
    if (element.scrollWidth > element.clientWidth) element.classList.add("stacked");
  }

  function fit() {
    element.classList.remove("stacked");
    stackIfTooWide();
  }

  element.addEventListener("scroll", () => {
    if (element.scrollTop + element.clientHeight < element.scrollHeight - 400) return;
    addRows();
    stackIfTooWide();
  });
  // The keyboard of a phone changes only the height, and must not move the rows.
  let width = innerWidth;
  addEventListener("resize", () => { if (innerWidth !== width) fit(); width = innerWidth; }, { signal });
  addRows();
  requestAnimationFrame(fit);
  return element;
}

// A short table of a page. A heading is a string, or {number: string} for a column of numbers.
export function listing(headings, rows, className = "") {
  const names = headings.map((each) => each.number ?? each);
  const kinds = headings.map((each) => (each.number ? "number" : ""));
  return h("div", { class: `card rows listing stacked ${className}` }, h("table", {},
    h("thead", {}, h("tr", {}, names.map((name, at) => h("th", { class: kinds[at] }, name)))),
    h("tbody", {}, rows.map((cells) => h("tr", {}, cells.map((content, at) => h("td", { class: kinds[at], "data-label": names[at] }, h("div", {}, content))))))));
}
