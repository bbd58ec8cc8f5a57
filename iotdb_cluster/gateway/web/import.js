// Page "Import": reads a CSV file in pieces and sends the rows in batches, so a file can be larger than the memory.

import { bytes, h, number } from "./dom.js";
import { address } from "./address.js";
import { request, toCluster } from "./api.js";
import { namesOf, quoted, sqlPath } from "./paths.js";

const ROWS_PER_CALL = 2000;
const PREVIEW_ROWS = 200;
const DAY = 864e5;
const NULLS = new Set(["", "null", "NULL", "NaN", "nan", "n/a", "N/A", "NA", "-"]);
const TYPES = ["DOUBLE", "INT64", "BOOLEAN", "TEXT", "skip"];
const OUT_OF_TTL = 607;
// The same forms of times and decimal commas as for the command `import`.
const MOMENT = new RegExp([
  /^\s*(?<first>\d{1,4})(?<mark>[-./])(?<second>\d{1,2})\k<mark>(?<third>\d{1,4})/,
  /(?:[T ,]\s*(?<hour>\d{1,2})(?::(?<minute>\d{2})(?::(?<fine>\d{2})(?:[.,](?<fraction>\d{1,9}))?)?)?\s*(?:(?<half>[AP])M)?)?/,
  /\s*(?<offset>Z|(?<sign>[+-])(?<offsetHour>\d{2}):?(?<offsetMinute>\d{2})?)?(?:\[[\w/+-]+\])?\s*$/,
].map((part) => part.source).join(""), "i");
const DAY_OR_MONTH = /^\s*(\d{1,2})[-/](\d{1,2})[-/]/;
const DECIMAL_COMMA = /"[+-]?\d+,(\d{1,2}|\d{4,})"/;

export function importPage(place, signal) {
  const input = h("input", { type: "file", accept: ".csv,.txt,text/csv", hidden: true, onchange: () => input.files[0] && open(input.files[0]) });
  const drop = h("button", { class: "drop card", onclick: () => { input.value = ""; input.click(); } }, h("h2", {}, "Drop a CSV file here"), h("p", {}, "or press to choose one. Its first row names the columns; one of them is the time."));
  const work = h("section", {});
  place.append(input, drop, work);
  let stopped = false;
  const over = (event) => { event.preventDefault(); drop.classList.toggle("over", event.type === "dragover"); };
  const dropped = (event) => { over(event); if (event.dataTransfer.files[0]) open(event.dataTransfer.files[0]); };
  const events = { dragover: over, dragleave: over, drop: dropped };
  for (const [name, act] of Object.entries(events)) addEventListener(name, act, { signal });

  async function open(file) {
    try {
      const { rows, encoding } = await preview(file, "utf-8").catch(() => preview(file, "windows-1252"));
      if (rows.length < 2) throw new Error(`${file.name} has no rows below its first one.`);
      const head = await file.slice(0, 65536).text();
      settings(file, encoding, separatorOf(head) !== "," || DECIMAL_COMMA.test(head), rows);
    } catch (error) {
      work.replaceChildren(h("p", { class: "problem", role: "alert" }, error.message));
    }
  }

  function settings(file, encoding, hasComma, [names, ...rows]) {
    const column = (at) => rows.map((row) => row[at] ?? "").filter((text) => !NULLS.has(text));
    const timeAt = Math.max(0, names.findIndex((name, at) => /time|date|zeit|datum/i.test(name) && column(at).every((text) => DAY_OR_MONTH.test(text) || !Number.isNaN(timeOf(text)))));
    const isPath = names.some((name) => name.startsWith("root."));
    const device = h("input", { id: "device", value: `root.files.${quoted(file.name.replace(/\.\w+$/, ""))}`, required: true });
    const time = h("select", { id: "time" }, names.map((name, at) => h("option", { value: at, selected: at === timeAt }, name)));
    const kinds = names.map((name, at) => h("select", { "aria-label": `Type of ${name}` }, TYPES.map((kind) => h("option", { selected: kind === kindOf(column(at), hasComma) }, kind))));
    const bar = h("progress", { max: file.size, value: 0, hidden: true });
    const status = h("p", { role: "status" });
    const start = h("button", { class: "primary" }, "Import");
    const hide = () => kinds.forEach((kind, at) => { kind.hidden = at === Number(time.value); });
    time.onchange = hide;
    hide();
    start.onclick = async () => {
      if (start.dataset.runs) { stopped = true; return; }
      start.dataset.runs = "1";
      start.textContent = "Stop";
      bar.hidden = false;
      stopped = false;
      status.className = "";
      try {
        const columns = names.map((name, at) => ({ at, name, hasComma, kind: kinds[at].value, path: isPath && name.startsWith("root.") ? namesOf(name) : [...namesOf(device.value), name] })).filter(({ at, kind }) => at !== Number(time.value) && kind !== "skip");
        if (namesOf(device.value)[0] !== "root") throw new Error("The device begins with root, such as root.plant.press1.");
        const isDayFirst = rows.some((row) => DAY_OR_MONTH.test(row[time.value])) ? await dayComesFirst(file, encoding, time.value, () => stopped) : undefined;
        const read = (text = "") => timeOf(text, isDayFirst);
        const isForward = read(rows.at(-1)[time.value]) > read(rows[0][time.value]);
        const done = await send(file, encoding, Number(time.value), isForward ? forwardTimes(read) : read, columns, (rows, read) => { bar.value = read; status.textContent = `${number(rows)} rows, ${bytes(read)} of ${bytes(file.size)}`; }, () => stopped);
        const bad = done.bad ? `; ${number(done.bad)} had no readable time or value. ${done.firstBad}` : "";
        const expired = done.expired ? ` Rows not written: ${number(done.expired)}. ${done.reason}.` : "";
        status.replaceChildren(`${number(done.rows)} rows imported${bad}.${expired} `, h("a", { href: address("data", columns.filter((column) => done.filled.has(column)).map(({ path }) => ["series", sqlPath(path)])) }, "Look at them"));
        if (done.bad || done.expired) status.className = "problem";
      } catch (error) {
        status.className = "problem";
        status.textContent = `${error.message.replace(/\.?$/, ".")} Rows that were sent before stay; importing the file again changes nothing.`;
      }
      delete start.dataset.runs;
      start.textContent = "Import";
    };
    work.replaceChildren(h("div", { class: "card form" },
      h("h2", {}, file.name, h("small", {}, ` ${bytes(file.size)}`)),
      h("div", { class: "fields" }, h("label", { htmlFor: "time" }, "Time"), time, isPath ? null : h("label", { htmlFor: "device" }, "Device"), isPath ? null : device),
      h("div", { class: "rows" }, h("table", {}, h("thead", {}, h("tr", {}, names.map((name, at) => h("th", {}, name, h("br", {}), kinds[at])))), h("tbody", {}, rows.slice(0, 6).map((row) => h("tr", {}, names.map((_, at) => h("td", {}, row[at] ?? ""))))))),
      h("div", { class: "bar" }, start, bar), status));
  }

  signal.addEventListener("abort", () => { stopped = true; });
}

// The first rows. Excel on Windows writes windows-1252 unless one chooses UTF-8.
async function preview(file, encoding) {
  const rows = [];
  for await (const row of rowsOf(file, encoding)) { rows.push(row); if (rows.length > PREVIEW_ROWS) break; }
  return { rows, encoding };
}

async function send(file, encoding, timeAt, timeOfRow, columns, onProgress, isStopped) {
  const devices = new Map();
  for (const column of columns) {
    const device = sqlPath(column.path.slice(0, -1));
    devices.set(device, [...(devices.get(device) ?? []), column]);
  }
  const done = { rows: 0, bad: 0, firstBad: "", expired: 0, reason: "", filled: new Set() };
  let waiting = [];
  let number = 0;
  let read = 0;
  const flush = async () => {
    // With the newest row first, all rows behind the first expired one have expired, too.
    waiting.sort((a, b) => b.time - a.time);
    let written = waiting.length;
    for (const [device, own] of devices) {
      const values = own.map((column) => waiting.map(({ row }) => valueOf(row, column)));
      const expired = await request("POST", "/rest/v2/insertTablet", { body: { device, timestamps: waiting.map(({ time }) => Number(toCluster(time))), measurements: own.map(({ path }) => path.at(-1)), data_types: own.map(({ kind }) => kind), values } }).then(() => 0, (error) => {
        const refused = error.code === OUT_OF_TTL && /^(\d+) of [^:]*: (.*)/s.exec(error.message);
        if (!refused) throw error;
        done.reason = refused[2];
        return Number(refused[1]);
      });
      written = Math.min(written, waiting.length - expired);
      own.filter((_, at) => values[at].slice(0, waiting.length - expired).some((value) => value !== null)).forEach((column) => done.filled.add(column));
    }
    done.rows += written;
    done.expired += waiting.length - written;
    waiting = [];
    onProgress(done.rows, read);
  };
  for await (const row of rowsOf(file, encoding, (size) => { read = size; })) {
    number += 1;
    if (number === 1 || row.every((text) => text === "")) continue;
    const time = timeOfRow(row[timeAt]);
    const odd = columns.find((column) => valueOf(row, column) === undefined);
    if (Number.isNaN(time) || odd) {
      done.bad += 1;
      done.firstBad ||= `Row ${number}: ` + (Number.isNaN(time)
        ? `'${row[timeAt] ?? ""}' is not a time, such as 2024-02-01 10:00, 01.02.2024 10:00, 2/13/2024 3:05 PM or seconds since 1970`
        : `'${row[odd.at]}' in column '${odd.name}' is not a value of type ${odd.kind}, such as ${{ DOUBLE: "20.5", INT64: "20", BOOLEAN: "true" }[odd.kind]}`);
      continue;
    }
    waiting.push({ time, row });
    if (waiting.length >= ROWS_PER_CALL) await flush();
    if (isStopped()) throw new Error("Stopped.");
  }
  if (waiting.length) await flush();
  return done;
}

function kindOf(texts, hasComma) {
  if (texts.length && texts.every((text) => /^(true|false)$/i.test(text))) return "BOOLEAN";
  // The preview may show only whole numbers although decimals follow. DOUBLE fits both; users can choose INT64.
  return texts.every((text) => /^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i.test(withPoint(text, hasComma))) ? "DOUBLE" : "TEXT";
}

const withPoint = (text, hasComma) => (hasComma ? text.replace(",", ".") : text);

function valueOf(row, { at, kind, hasComma }) {
  const text = row[at];
  if (text === undefined || (kind !== "TEXT" && NULLS.has(text)) || text === "") return null;
  if (kind === "TEXT") return text;
  if (kind === "BOOLEAN") return /^(true|1)$/i.test(text) ? true : /^(false|0)$/i.test(text) ? false : undefined;
  const value = Number(withPoint(text, hasComma));
  return Number.isNaN(value) || (kind === "INT64" && !Number.isSafeInteger(value)) ? undefined : value;
}

// True if the day comes first in dates such as 13/4/2024, false for the month. The first clear date decides for the column.
async function dayComesFirst(file, encoding, timeAt, isStopped) {
  let unclear;
  for await (const row of rowsOf(file, encoding)) {
    const found = DAY_OR_MONTH.exec(row[timeAt]);
    if (found?.[1] > 12) return true;
    if (found?.[2] > 12) return false;
    if (found) unclear ??= row[timeAt];
    if (isStopped()) throw new Error("Stopped.");
  }
  throw new Error(`'${unclear}' does not say whether the day or the month comes first. Write the times of the file as 2024-02-01 10:00.`);
}

// ISO 8601 (local time without an offset), 31.12.2024 10:00, 12/31/2024 3:05 PM, or a number since 1970, whose size says its unit.
// Without `isDayFirst`, a date such as 12/31/2024 is no time.
export function timeOf(text, isDayFirst) {
  if (/^\d{9,10}(\.\d+)?$/.test(text)) return Math.round(Number(text) * 1000);
  if (/^-?\d{11,}$/.test(text)) return Math.floor(Number(text) / (text.length > 17 ? 1e6 : text.length > 14 ? 1e3 : 1));
  const found = MOMENT.exec(text)?.groups;
  if (!found) return NaN;
  const { first, mark, second, third, half, offset } = found;
  const isYearFirst = first > 31;
  if (!isYearFirst && mark !== "." && isDayFirst === undefined) return NaN;
  let [year, month, day] = (isYearFirst ? [first, second, third] : mark === "." || isDayFirst ? [third, second, first] : [third, first, second]).map(Number);
  if (year < 100 && mark === "." && !isYearFirst) year += 2000;
  const [hour, minute, fine, offsetHour, offsetMinute] = [found.hour, found.minute, found.fine, found.offsetHour, found.offsetMinute].map((part) => Number(part ?? 0));
  const hours = half ? (hour % 12) + (/p/i.test(half) ? 12 : 0) : hour;
  // JavaScript would read 31 April as 1 May. Some loggers call midnight at the end of a day 24:00.
  const exists = year >= 100 && new Date(Date.UTC(year, month - 1, day)).getUTCMonth() === month - 1 && minute < 60 && fine < 60 && hours * 3600 + minute * 60 + fine <= 86400;
  if (!exists) return NaN;
  const parts = [year, month - 1, day, hours, minute, fine, Number((found.fraction ?? "").padEnd(3, "0").slice(0, 3))];
  return offset ? Date.UTC(...parts) - Number(`${found.sign ?? "+"}1`) * (offsetHour * 60 + offsetMinute) * 60e3 : new Date(...parts).getTime();
}

// Reads the times of a file that goes forward. When the clocks are set back, an hour comes twice: times behind the step
// back are in the second one, as for the command `import`.
function forwardTimes(read) {
  let before = -Infinity;
  let isSecond = false;
  return (text) => {
    const time = read(text);
    const found = MOMENT.exec(text);
    const second = found && !found.groups.offset ? secondOf(time) : time;
    if (!(second > time)) return time;
    if (time - before > DAY) isSecond = false;
    else if (time <= before) isSecond = true;
    before = time;
    return isSecond ? second : time;
  };
}

// The later one of two times that a local clock shows alike, or the same time if there is only one.
function secondOf(time) {
  const offset = (at) => new Date(at).getTimezoneOffset() * 60e3;
  const second = time + offset(time + DAY / 8) - offset(time);
  return second > time && offset(second) === offset(time + DAY / 8) ? second : time;
}

function separatorOf(text) {
  const [line] = text.split("\n", 1);
  return [",", ";", "\t"].reduce((best, each) => (line.split(each).length > line.split(best).length ? each : best));
}

// The rows of a CSV file as lists of texts; quotes may hold separators and line breaks.
async function* rowsOf(file, encoding, onProgress = () => {}) {
  const decoder = new TextDecoder(encoding, { fatal: true });
  const reader = file.stream().getReader();
  let separator = null;
  let rest = "";
  let size = 0;
  for (let isLast = false; !isLast; ) {
    const { done, value } = await reader.read();
    isLast = done;
    size += value?.length ?? 0;
    try {
      rest += decoder.decode(value, { stream: !done });
      if (rest.includes("\0")) throw new Error("UTF-16");
    } catch {
      throw new Error(`${file.name} is not UTF-8: save it as UTF-8 and drop it again.`);
    }
    separator ??= separatorOf(rest);
    let row = [];
    let begin = 0;
    let at = 0;
    while (at < rest.length) {
      let cell;
      if (rest[at] === '"') {
        let end = at + 1;
        while (end < rest.length && (rest[end] !== '"' || rest[end + 1] === '"')) end += rest[end] === '"' ? 2 : 1;
        if (end + 1 >= rest.length && !isLast) break;
        cell = rest.slice(at + 1, end).replaceAll('""', '"');
        at = end + 1;
      } else {
        let end = at;
        while (end < rest.length && rest[end] !== separator && rest[end] !== "\n") end += 1;
        if (end >= rest.length && !isLast) break;
        cell = rest.slice(at, end).trim();
        at = end;
      }
      row.push(cell);
      if (rest[at] === "\r") at += 1;
      if (rest[at] === separator) { at += 1; if (at < rest.length || !isLast) continue; row.push(""); }
      at += 1;
      begin = at;
      onProgress(size);
      yield row;
      row = [];
    }
    rest = rest.slice(begin);
  }
}
