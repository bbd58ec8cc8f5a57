// The form that shows the importer's layout of a file. `options` has only what the user changed; the rest is detected.

import { h } from "./dom.js";

const TYPES = ["DOUBLE", "FLOAT", "INT64", "INT32", "BOOLEAN", "TEXT"];
const ROLES = { time: "Time", device: "Device", series: "Series name", skip: "Skip" };
// A list has one item per line, because any other separator may be part of an item, as in -999,9.
const list = (text) => text.split("\n").map((each) => each.trim());

// By option: the label, and the values that are offered, or how to read what is typed.
const MAIN = {
  prefix: { label: "Store below" },
  table: { label: "Or as a table without time", example: "shop.machines" },
  time_format: { label: "Time format", offers: { ymd: "year, month, day", dmy: "day, month, year", mdy: "month, day, year", s: "seconds since 1970", ms: "milliseconds", us: "microseconds", ns: "nanoseconds", excel: "Excel's day number" } },
  time_zone: { label: "Time zone", offers: Object.fromEntries(["UTC", ...Intl.supportedValuesOf("timeZone")].map((zone) => [zone, ""])) },
  decimal: { label: "Decimal mark", choices: { ".": "point", ",": "comma" } },
};
const MORE = {
  separator: { label: "Separator", choices: { ",": "comma", ";": "semicolon", "\t": "tab", " ": "space", "|": "bar" } },
  encoding: { label: "Encoding", offers: { "utf-8": "", "utf-16": "", cp1252: "Windows, western", cp1250: "Windows, central", cp1251: "Windows, Cyrillic", cp1254: "Windows, Turkish", shift_jis: "", gb18030: "" } },
  form: { label: "Form of CSV", choices: { plain: "usual", influx: "InfluxDB", iotdb: "IoTDB", tool: "IoTDB 0.10" } },
  header_line: { label: "Header line", type: "number", read: Number },
  skip_lines: { label: "Skip lines", example: "2, or 3-4,90-" },
  names: { label: "Column names", example: "time\nlevel", read: list },
  no_value: { label: "No value", example: "-9999\nerror", read: list },
  start_time: { label: "Times count from", example: "2024-03-14 10:00" },
  year: { label: "Year of the first row", type: "number", read: Number },
  member: { label: "Sheet, file in a zip or list in JSON" },
  skip_bad: { label: "Leave out rows that cannot be read", type: "checkbox" },
  keep_all: { label: "Keep all rows with the same time, by moving them", type: "checkbox" },
  keep_last: { label: "Keep the last of rows with the same time", type: "checkbox" },
  overwrite: { label: "Replace stored points", type: "checkbox" },
  replace: { label: "Replace the table", type: "checkbox" },
  same_units: { label: "Accept another spelling of a unit", type: "checkbox" },
};
// The options that apply only to points. The form keeps their values while a table is named, but does not send them.
const FOR_POINTS = ["prefix", "form", "start_time", "year", "skip_bad", "keep_all", "keep_last", "overwrite", "same_units", "time_columns", "device_columns", "series_column"];
const TABLE_TYPES = ["DATE", "TIMESTAMP"];
// The importer's messages name flags of its command, some with a value. Most are called like their field.
const FLAG = /--([a-z][a-z-]+)(?: '((?:[^']|'\\'')*)'(?!\\')|=([\w/+:-]+)| (ymd|dmy|mdy|\d+)\b| FILE| PATH| time,temperature,\.\.\.)?/g;
const FIELD_OF_FLAG = { "bad-rows": "skip_bad", null: "no_value", sheet: "member" };
const ROLE_OF_FLAG = { "time-column": "time", "device-column": "device", "series-column": "series", "skip-column": "skip", types: "type" };

export class LayoutForm {
  options = {};
  inputs = {};
  layout = null;
  named = null; // The last layout with headings. The options name the columns as it does.

  constructor(onChange) {
    this.onChange = onChange;
    const fields = (all) => h("div", { class: "fields" }, Object.entries(all).map(([key, field]) => this.field(key, field)));
    this.columns = h("div", { class: "fields columns" });
    this.more = h("details", {}, h("summary", {}, "More options"), fields(MORE));
    this.element = h("fieldset", { hidden: true }, fields(MAIN), this.more, this.columns);
    this.showApplicable();
  }

  applies(key) {
    return this.options.table ? !FOR_POINTS.includes(key) : key !== "replace";
  }

  // The options for the importer.
  get chosen() {
    return Object.fromEntries(Object.entries(this.options).filter(([key]) => this.applies(key)));
  }

  // The prefix is only disabled, so that the field beside it stays in its place while the user types there.
  showApplicable() {
    for (const [key, input] of Object.entries(this.inputs)) {
      if (key in MAIN) input.disabled = !this.applies(key);
      else input.closest("label").hidden = !this.applies(key);
    }
  }

  field(key, { label, choices, offers, example, type, read = String }) {
    const oninput = () => {
      const value = type === "checkbox" ? input.checked : choices ? input.value : input.value.trim();
      if (value) this.options[key] = type === "checkbox" || read(value);
      else delete this.options[key];
      this.showApplicable();
      this.onChange();
    };
    const options = (all) => Object.entries(all).map(([value, text]) => h("option", { value }, text));
    const input = choices
      ? h("select", { "aria-label": label, oninput }, options({ "": "automatic", ...choices }))
      : h(read === list ? "textarea" : "input", { type, "aria-label": label, placeholder: example, list: offers && `offers-${key}`, spellcheck: "false", autocapitalize: "off", oninput });
    this.inputs[key] = input;
    return h("label", { class: type === "checkbox" && type }, h("span", {}, read === list ? `${label} (one per line)` : label), input, offers && h("datalist", { id: `offers-${key}` }, options(offers)));
  }

  // Fills in the prefix, once. False if it has been given already.
  suggestPrefix(path) {
    if (this.hasSuggested || this.options.prefix) return false;
    this.hasSuggested = true;
    this.options.prefix = this.inputs.prefix.value = path;
    return true;
  }

  // Keeps the role of each column when the columns get other headings. If their number changes, the roles of the
  // headings that are gone are dropped. Returns true if that has changed the options.
  followHeadings(layout) {
    const old = this.named;
    if (layout?.headings.length) this.named = layout;
    if (!old || this.named !== layout || old.file !== layout.file) return false;
    const renamed = (name) => {
      const at = old.headings.indexOf(name);
      if (at < 0 || old.headings.length !== layout.headings.length) return at < 0 || layout.headings.includes(name) ? [name] : [];
      return [layout.headings[at] || String(at + 1)];
    };
    const { options } = this;
    const before = JSON.stringify(options);
    for (const key of ["time_columns", "device_columns", "skip_columns"]) options[key] &&= options[key].flatMap(renamed);
    options.series_column &&= renamed(options.series_column).join("");
    options.types &&= Object.fromEntries(Object.entries(options.types).flatMap(([name, type]) => renamed(name).map((now) => [now, type])));
    return JSON.stringify(options) !== before;
  }

  // Shows what was detected in the fields that the user has left empty.
  show(layout) {
    this.element.hidden = false;
    if (!layout) return;
    for (const [key, { choices, offers, example = "", type }] of Object.entries({ ...MAIN, ...MORE })) {
      const found = [layout[key] || ""].flat().join("\n");
      if (key in this.options || type === "checkbox") continue;
      if (choices) this.inputs[key].options[0].text = found ? `${choices[found] ?? found} (detected)` : "automatic";
      else this.inputs[key].placeholder = offers?.[found] || found || (example && `such as ${example}`);
    }
    const isSame = JSON.stringify(layout.headings) === JSON.stringify(this.layout?.headings) && !layout.table === !this.layout.table;
    this.layout = layout;
    if (!isSame) this.columns.replaceChildren(...layout.headings.map((heading, at) => this.column(heading || `Column ${at + 1}`, at)));
    this.columns.querySelectorAll("select").forEach((select, at) => {
      const types = layout.column_types[layout.headings[at]];
      select.options[0].text = types?.length ? `Value (${types.join(", ")})` : "Value";
      select.value = this.roleOf(at);
    });
  }

  column(heading, at) {
    const [roles, types] = this.layout.table ? [{ skip: ROLES.skip }, [...TYPES, ...TABLE_TYPES]] : [ROLES, TYPES];
    const select = h("select", { "aria-label": `Column ${heading}`, onchange: () => this.setRole(at, select.value) },
      h("option", { value: "value" }), Object.entries(roles).map(([value, text]) => h("option", { value }, text)),
      h("optgroup", { label: "Value of type" }, types.map((type) => h("option", {}, type))));
    return h("label", {}, h("span", { title: heading }, heading), select);
  }

  // The importer names a column by its heading if that is unique, otherwise by its number.
  nameOf(at) {
    const { headings } = this.layout;
    return headings[at] && headings.indexOf(headings[at]) === headings.lastIndexOf(headings[at]) ? headings[at] : this.numberOf(at);
  }

  // A number that is also a heading gets # in front.
  numberOf(at) {
    let number = String(at + 1);
    while (this.layout.headings.includes(number)) number = `#${number}`;
    return number;
  }

  roleOf(at) {
    const { time_columns, device_columns, series_column, skip_columns, types } = { ...this.layout, ...this.chosen };
    const named = { skip: skip_columns, time: time_columns, device: device_columns ?? [], series: [series_column] };
    return Object.keys(named).find((role) => named[role].includes(this.nameOf(at))) ?? types[this.layout.headings[at]] ?? "value";
  }

  // Only the lists that this column leaves or joins become options, so the others are still detected.
  setRole(at, role) {
    const [name, before] = [this.nameOf(at), this.roleOf(at)];
    const known = { ...this.layout, ...this.chosen };
    for (const [each, key] of [["time", "time_columns"], ["device", "device_columns"], ["skip", "skip_columns"]]) {
      if (each === before || each === role) this.options[key] = [...(known[key] ?? []).filter((other) => other !== name), ...(each === role ? [name] : [])];
    }
    if (before === "series" || role === "series") this.options.series_column = role === "series" ? name : "";
    const { [this.layout.headings[at]]: _, ...types } = this.options.types ?? {};
    this.options.types = [...TYPES, ...TABLE_TYPES].includes(role) ? { ...types, [this.layout.headings[at]]: role } : types;
    this.onChange();
  }

  // The parts of a message of the importer. Each flag becomes a button that sets the option, or leads to its field.
  explain(message) {
    let end = 0;
    const parts = [...message.matchAll(FLAG)].flatMap(({ 0: text, 1: flag, 2: quoted, 3: assigned, 4: word, index }) => {
      const before = message.slice(end, index);
      end = index + text.length;
      const [label, onclick] = (Object.hasOwn(ROLE_OF_FLAG, flag) ? this.columnAction : this.fieldAction).call(this, flag, quoted?.replaceAll("'\\''", "'") ?? assigned ?? word) ?? [];
      return [before.replace(/\b([Pp])ass $/, (_, first) => (first === "P" ? "Choose " : "choose ")), label ? h("button", { class: "option", onclick }, label) : text];
    });
    return [...parts, message.slice(end)];
  }

  fieldAction(flag, value) {
    const key = Object.hasOwn(FIELD_OF_FLAG, flag) ? FIELD_OF_FLAG[flag] : flag.replaceAll("-", "_");
    if (!Object.hasOwn(this.inputs, key)) return null;
    const { label, offers, choices, type, read } = MAIN[key] ?? MORE[key];
    const input = this.inputs[key];
    return [value === undefined ? label : `${label}: ${(offers ?? choices)?.[value] || value}`, () => {
      this.more.open ||= key in MORE;
      if (type === "checkbox") input.checked = true;
      else if (value !== undefined) input.value = read === list && input.value ? `${input.value}\n${value}` : value;
      else return input.focus();
      input.dispatchEvent(new Event("input"));
    }];
  }

  columnAction(flag, given) {
    if (flag === "device-column" && given === "") return ["No device column", () => { this.options.device_columns = []; this.onChange(); }];
    const value = given ?? "";
    const [, name, role] = flag === "types" ? /^(?:(.*)=(\w+))?/s.exec(value) : [null, value, ROLE_OF_FLAG[flag]];
    const at = this.layout?.headings.findIndex((_, place) => name === this.nameOf(place) || name === this.numberOf(place)) ?? -1;
    const select = () => this.columns.querySelectorAll("select")[Math.max(0, at)];
    if (at < 0) return [`Column: ${ROLES[ROLE_OF_FLAG[flag]] ?? "Value of type"}`, () => select()?.focus()];
    return [`${this.layout.headings[at] || name}: ${ROLES[role] ?? role}`, () => { select().value = role; this.setRole(at, role); }];
  }
}
