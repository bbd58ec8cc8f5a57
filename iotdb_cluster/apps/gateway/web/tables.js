// The tables of standard SQL with their columns, beside the editor.

import { isAbort, request } from "./api.js";
import { empty, failed, h, icon, loading, redraw, sideBar } from "./dom.js";
import { connectKeys } from "./keyboard.js";

const TABLES_SHOWN = 200;
const RESERVED = /^(all|and|any|array|as|asc|both|case|cast|check|column|constraint|create|current_\w+|default|desc|distinct|do|else|end|except|false|fetch|for|foreign|from|full|grant|group|having|in|inner|intersect|into|is|join|lateral|leading|left|like|limit|natural|not|null|offset|on|only|or|order|outer|primary|references|right|select|some|table|then|to|trailing|true|union|unique|user|using|when|where|window|with)$/;
const SHORT_TYPES = { "timestamp with time zone": "timestamptz", "double precision": "double" };

const identifier = (name) => (/^[a-z_][a-z0-9_]*$/.test(name) && !RESERVED.test(name) ? name : `"${name.replaceAll('"', '""')}"`);
const tableSql = ({ schema, name }) => `${identifier(schema)}.${identifier(name)}`;

export class Tables {
  // `onChoose` gets a table and one of its columns, both as SQL. The column is "*" for the whole table.
  constructor({ onChoose, signal }) {
    Object.assign(this, { onChoose, signal });
    this.tables = null;
    this.error = null;
    this.expanded = new Set();
    this.list = h("div", { class: "tree", role: "tree", "aria-label": "Tables" });
    this.input = h("input", { type: "search", placeholder: "Find a table or column", "aria-label": "Find a table or column", oninput: () => this.draw() });
    connectKeys(this.input, this.list, () => this.loading);
    this.element = sideBar("Tables", [this.input, this.list]);
  }

  // This starts the process behind the PostgreSQL port, so it waits until the user chooses standard SQL.
  reload() {
    this.loading = this.load();
    return this.loading;
  }

  async load() {
    this.error = null;
    this.draw();
    try {
      ({ tables: this.tables } = await request("GET", "/api/standard_sql/tables", { signal: this.signal }));
    } catch (error) {
      if (isAbort(error)) return;
      this.error = error;
    }
    this.draw();
  }

  // The completions for the editor.
  get words() {
    const names = (this.tables ?? []).flatMap(({ schema, name, columns }) => [schema, name, ...columns.map((column) => column.name)]);
    return [...new Set(names)].map((label) => ({ label, insert: identifier(label) }));
  }

  draw() {
    if (this.error) return redraw(this.list, failed(this.error, () => this.reload()));
    if (!this.tables) return redraw(this.list, loading());
    const text = this.input.value.trim().toLowerCase();
    const matches = (name) => name.toLowerCase().includes(text);
    const found = this.tables.filter(({ schema, name, columns }) => matches(`${schema}.${name}`) || columns.some((column) => matches(column.name)));
    const rows = found.slice(0, TABLES_SHOWN).flatMap((table, at) => [
      table.schema !== found[at - 1]?.schema && h("p", { class: "device" }, table.schema),
      ...this.rowsOf(table),
    ]);
    if (!found.length) rows.push(empty(text ? `Nothing matches “${text}”.` : "There are no tables yet."));
    if (found.length > TABLES_SHOWN) rows.push(empty(`Search to see the other ${(found.length - TABLES_SHOWN).toLocaleString("en")} tables.`));
    redraw(this.list, ...rows);
  }

  rowsOf(table) {
    const key = tableSql(table);
    const isExpanded = this.expanded.has(key);
    const toggle = () => {
      if (!this.expanded.delete(key)) this.expanded.add(key);
      this.draw();
    };
    const head = h("button", { class: "node", role: "treeitem", "aria-level": "1", "aria-expanded": String(isExpanded), "data-key": key, onclick: toggle },
      icon("right"), h("span", { class: "name" }, table.name));
    if (!isExpanded) return [head];
    const hasTime = table.columns.some(({ name }) => name === "time");
    const row = (column, name, type) => h("button", { class: "series", role: "treeitem", "aria-level": "2", "data-key": `${key}.${column}`, style: { "--level": 1 }, onclick: () => this.onChoose(key, column, hasTime) },
      h("i", { class: "dot" }), h("span", { class: "name" }, name), h("span", { class: "value" }, type));
    return [head, row("*", "*", "all columns"), ...table.columns.map(({ name, type }) => row(identifier(name), name, SHORT_TYPES[type] ?? type))];
  }
}
