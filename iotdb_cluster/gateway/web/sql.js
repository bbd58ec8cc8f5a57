// Page "SQL": an editor with the schema beside it. A result appears as a table or a chart, and can be saved as CSV.

import { pageName, parameters, remember } from "./address.js";
import { NUMERIC, download, isAbort, run, toMs } from "./api.js";
import { COLORS, Chart } from "./chart.js";
import { counted, failed, h, icon, loading } from "./dom.js";
import { sqlEditor } from "./editor.js";
import { outagesOf, stretchAt } from "./outages.js";
import { quoted, selectOf, sqlPath } from "./paths.js";
import { rowCount, table } from "./table.js";
import { Tree } from "./tree.js";

const FIRST_ROWS = 1000;
const ROWS_MAX = 100000;
const HISTORY_MAX = 30;
const DIALECTS = { current: "Current dialect", 2020: "Dialect of 2020" };
const WARNING = "warning: ";
const HAS_PASSWORD = /\b(create|alter)\b[^]*\buser\b/i;
const EXAMPLES = ["SHOW DATABASES", "SHOW TIMESERIES root.** LIMIT 100", "SELECT LAST ** FROM root"].map((sql) => ({ sql, dialect: "current" }));

// Only such a statement may run without a click, or a second time: a link must not change data.
const onlyReads = (sql) => /^\s*(select|show|count|list|explain)\s/i.test(sql) && !/into\b/i.test(sql);
// Earlier releases stored plain strings, all in the 2020 dialect.
const history = () => JSON.parse(localStorage.getItem("sql-history") ?? "[]").map((each) => (each.sql ? each : { sql: each, dialect: "2020" }));

export function forgetStatements() {
  for (const key of ["sql", "sql-draft", "sql-history"]) localStorage.removeItem(key);
}

export function sqlPage(place, signal) {
  const tree = new Tree({ onChoose: insertSeries, signal, showsTypes: true });
  const box = h("div", { class: "editor" });
  const button = h("button", { class: "primary", onclick: () => (running ? running.abort() : execute()), title: "Ctrl+Enter" }, "Run");
  const dialect = h("select", { "aria-label": "Dialect", onchange: saveDraft }, Object.entries(DIALECTS).map(([value, text]) => h("option", { value }, text)));
  const past = h("select", { class: "past", "aria-label": "History" });
  const message = h("div", { class: "message" });
  const answer = h("section", { class: "answer" });
  place.append(tree.element, h("div", { class: "content" },
    h("div", { class: "card" }, box, h("div", { class: "bar" }, button, dialect, past, h("span", { class: "hint" }, "Ctrl+Enter runs, Tab completes"))), message, answer));
  const editor = sqlEditor(box, { onChange: saveDraft, onRun: () => running || execute() });
  let running = null;
  let view = new AbortController();
  let isChart = false;

  const typed = () => ({ sql: editor.text.replace(/[;\s]+$/, ""), dialect: dialect.value });
  function saveDraft() { localStorage.setItem("sql-draft", JSON.stringify({ sql: HAS_PASSWORD.test(editor.text) ? "" : editor.text, dialect: dialect.value })); }

  function open(statement) {
    dialect.value = Object.hasOwn(DIALECTS, statement.dialect) ? statement.dialect : "current";
    editor.text = statement.sql;
    saveDraft();
  }

  function insertSeries(names) {
    if (editor.text.trim() && EXAMPLES.every(({ sql }) => sql !== editor.text)) return editor.insert(/\bfrom\s+$/i.test(editor.before) ? sqlPath(names.slice(0, -1)) : quoted(names.at(-1)));
    editor.text = `${selectOf([names])}\nORDER BY time DESC LIMIT 100`;
    editor.focus();
  }

  function drawHistory() {
    const all = [...history(), ...EXAMPLES];
    past.replaceChildren(h("option", {}, "History"), ...all.map(({ sql }) => h("option", {}, sql.replace(/\s+/g, " ").slice(0, 90))));
    past.onchange = () => { open(all[past.selectedIndex - 1]); past.selectedIndex = 0; editor.focus(); };
  }

  function save({ sql, dialect }, isStep) {
    const pairs = [["sql", sql], ["dialect", dialect !== "current" && dialect], ["view", isChart && "chart"]];
    remember("sql", HAS_PASSWORD.test(sql) ? [] : pairs, isStep);
  }

  async function execute(statement = typed(), { limit = FIRST_ROWS, confirmed = false } = {}) {
    if (!statement.sql.trim()) return;
    running?.abort();
    const mine = new AbortController();
    running = mine;
    button.textContent = "Stop";
    message.replaceChildren(loading("Running"));
    clearAnswer();
    save(statement, true);
    try {
      const begun = performance.now();
      const result = await run(statement.sql, { dialect: statement.dialect, limit, advice: true, confirmed, signal: AbortSignal.any([signal, mine.signal]) });
      if (result.confirm) ask(statement, result.confirm);
      else finish(statement, result, limit, performance.now() - begun);
    } catch (error) {
      if (running === mine) showError(statement, error);
    }
    if (running !== mine) return;
    running = null;
    button.textContent = "Run";
  }

  function finish(statement, result, limit, ms) {
    const took = `${Math.ceil(ms).toLocaleString("en")} ms`;
    const rows = result.columns && counted(rowCount(result), "row");
    say(!rows ? `Done in ${took}` : result.is_cut ? `The first ${rows}, in ${took}. The result has more.` : `${rows} in ${took}`);
    message.append(...result.hints.map((hint) => h("p", { class: "note", role: hint.startsWith(WARNING) ? "alert" : "note" }, hint)));
    if (rows && rowCount(result)) showResult(statement, result, limit);
    if (!onlyReads(statement.sql)) tree.reload();
    const all = [statement, ...history().filter(({ sql }) => sql !== statement.sql)];
    localStorage.setItem("sql-history", JSON.stringify(all.filter(({ sql }) => !HAS_PASSWORD.test(sql)).slice(0, HISTORY_MAX)));
    drawHistory();
  }

  // Asks before a statement destroys data. Enter and Escape cancel.
  function ask(statement, question) {
    const dialog = h("dialog", { class: "card", "aria-label": "Confirm", onclose: () => { dialog.remove(); if (dialog.returnValue === "run") execute(statement, { confirmed: true }); } },
      h("form", { method: "dialog" },
        h("h2", {}, question), h("pre", {}, statement.sql), h("p", { class: "hint" }, `${DIALECTS[statement.dialect]}. This cannot be undone.`),
        h("div", { class: "bar" }, h("span", { class: "gap" }), h("button", { autofocus: true }, "Cancel"), h("button", { class: "primary danger", value: "run" }, "Run it"))));
    say("The statement has not run.");
    place.append(dialog);
    dialog.showModal();
  }

  function say(text) { message.replaceChildren(h("p", { role: "status" }, text)); }

  function showError({ sql }, error) {
    if (isAbort(error)) return say(onlyReads(sql) ? "Stopped" : "Stopped waiting. The statement may still take effect.");
    message.replaceChildren(failed(error));
    const found = /line (\d+), column (\d+)/.exec(error.message);
    if (found && sql === typed().sql) editor.markError(Number(found[1]), Number(found[2]));
  }

  function clearAnswer() {
    view.abort();
    view = new AbortController();
    answer.replaceChildren();
  }

  function showResult(statement, result, limit) {
    clearAnswer();
    const tracks = tracksOf(result);
    const asChart = isChart && tracks.length > 0;
    const tab = (name, value) => h("button", { "aria-pressed": String(value === asChart), onclick: () => { isChart = value; save(statement, false); showResult(statement, result, limit); answer.querySelector("[aria-pressed=true]").focus(); } }, name);
    const saveCsv = () => { say("Downloading …"); download(statement.sql, "result.csv", statement.dialect).then(() => say("Downloaded"), (error) => message.replaceChildren(failed(error))); };
    const mayRepeat = onlyReads(statement.sql);
    const body = h("div", { class: asChart ? "card chart" : "card" });
    answer.append(h("div", { class: "bar" },
      tracks.length > 0 && [tab("Table", false), tab("Chart", true)],
      h("span", { class: "gap" }),
      mayRepeat && result.is_cut && rowCount(result) === limit && limit < ROWS_MAX && h("button", { onclick: () => execute(statement, { limit: limit * 10 }) }, `Show up to ${counted(limit * 10, "row")}`),
      mayRepeat && h("button", { onclick: saveCsv }, icon("download"), result.is_cut ? "Download all rows as CSV" : "Download CSV")), body);
    if (!asChart) return body.append(table(result));
    const shown = tracks.slice(0, COLORS.length).map((track, at) => ({ ...track, color: COLORS[at], outages: outagesOf(track.times.map((time) => stretchAt(toMs(time)))) }));
    const chart = new Chart({ onRange: (from, to) => chart.show(shown, { from, to }), signal: AbortSignal.any([signal, view.signal]) });
    const ends = shown.flatMap(({ times }) => [toMs(times[0]), toMs(times.at(-1))]);
    const showAll = () => chart.show(shown, { from: Math.min(...ends), to: Math.max(...ends) });
    chart.element.ondblclick = showAll;
    body.append(chart.element, h("small", {}, tracks.length > shown.length ? `The first ${shown.length} of ${tracks.length} series. ` : "", "Drag to zoom in, double-click to zoom out."));
    showAll();
  }

  function followAddress() {
    const given = parameters();
    const sql = given.get("sql");
    isChart = given.get("view") === "chart";
    if (sql === null) return open(JSON.parse(localStorage.getItem("sql-draft")) ?? EXAMPLES[0]);
    open({ sql, dialect: given.get("dialect") });
    if (onlyReads(sql)) return execute();
    clearAnswer();
    say("This statement has not run, because it may change data. Check it, then press Run.");
  }

  addEventListener("hashchange", () => pageName() === "sql" && followAddress(), { signal });
  // Coming back to this page shows the draft, which may be newer than the last statement that ran.
  signal.addEventListener("abort", () => typed().sql !== history()[0]?.sql && document.querySelector("[data-page=sql]")?.setAttribute("href", "#sql"));
  drawHistory();
  followAddress();
}

// A track for each column, and with ALIGN BY DEVICE for each device. None if the result is not a set of series over time.
function tracksOf({ times, names, types, columns }) {
  if (!times || names[0]?.toLowerCase() === "timeseries") return [];
  const devices = names[0] === "Device" ? columns[0] : null;
  const order = times.map((_, at) => at).sort((a, b) => toMs(times[a]) - toMs(times[b]));
  const tracks = [...Map.groupBy(order, (at) => devices?.[at])].flatMap(([device, rows]) => names.flatMap((name, place) => {
    const filled = rows.filter((at) => columns[place][at] !== null);
    const isStates = ["BOOLEAN", "TEXT", "STRING"].includes(types[place]);
    if ((devices && !place) || !filled.length || !(isStates || NUMERIC.has(types[place]))) return [];
    return [{ label: (device ? `${device}.${name}` : name).replace(/\broot\./g, ""), isStates, times: filled.map((at) => times[at]), values: filled.map((at) => columns[place][at]) }];
  }));
  return tracks.some((track) => track.times.length > 1) ? tracks : [];
}
