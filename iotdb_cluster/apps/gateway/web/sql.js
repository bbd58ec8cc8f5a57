// Page "SQL": an editor with the schema beside it. Its statements run in order, until one fails.
// A statement comes from the address only if a link has put it there, because the browser's history outlasts a logout.
// A script that may write goes on while other pages are open, and its page is kept until the user has seen the outcome.

import { pageName, parameters, remember } from "./address.js";
import { isAbort, usePassword } from "./api.js";
import { counted, debounced, failed, h, loading, singleClick } from "./dom.js";
import { sqlEditor } from "./editor.js";
import { DIALECTS, engineOf, isStandard, parse } from "./engines.js";
import { quoted, selectOf, sqlPath } from "./paths.js";
import { resultView } from "./result.js";
import { store, stored } from "./storage.js";
import { rowCount } from "./table.js";
import { Tables } from "./tables.js";
import { Tree } from "./tree.js";

const FIRST_ROWS = 1000;
const HISTORY_MAX = 30;
const TYPING_MS = 500;
const WARNING = "warning: ";
const SESSION_WARNING = `${WARNING}each statement has a session of its own here, so this SET does not affect the others`;
// Only the gateway's parser can tell whether such a text has a password, so the text is not stored before it has answered.
const MAY_HAVE_PASSWORD = /\b(create|alter)\s+user\b|\bpassword\b|\buser\b[^]*['"]/i;
const EXAMPLES = ["SHOW DATABASES", "SHOW TIMESERIES root.** LIMIT 100", "SELECT LAST ** FROM root"].map((sql) => ({ sql, dialect: "current" }));

const onlyReads = (statement) => statement.only_reads;
const status = (text) => h("p", { role: "status" }, text);
const note = (text) => h("p", { class: "note", role: text.startsWith(WARNING) ? "alert" : "note" }, text);
const history = () => stored("history") ?? [];

let current = null; // The open or kept page: {elements, life, progress}
let isOpen = false;

// While a script may write, how far it is in words. Otherwise null.
const progress = () => current?.progress ?? null;

// Shows the state of a script at the link in the header, for a user who is on another page.
function markLink(state) {
  const link = document.querySelector("[data-page=sql]");
  if (state && !isOpen) link?.setAttribute("data-state", state);
  else link?.removeAttribute("data-state");
}

// Ends the page and its script. Returns a message if that has stopped a script that may write.
export function forgetScript() {
  const message = progress() ? `A script has stopped ${progress()}. The next statement may still take effect.` : "";
  current?.life.abort();
  current = null;
  return message;
}

export const mayStopScript = () => !progress() || confirm(`Stop the script ${progress()}? The rest will not run.`);

addEventListener("beforeunload", (event) => progress() && event.preventDefault());

export function sqlPage(place, signal) {
  isOpen = true;
  markLink(null);
  signal.addEventListener("abort", () => {
    isOpen = false;
    if (progress()) markLink("running");
    else forgetScript();
  });
  if (current) return place.append(...current.elements);
  current = { life: new AbortController(), progress: null };
  return buildPage(place, current);
}

// A script is the text of the editor with its choices: {sql, dialect, database}. If it is only the selection, it also has
// `selectedAt`, its offset in the editor. A step is the place of one of its statements.
function buildPage(place, page) {
  const { signal } = page.life;
  const tree = new Tree({ onChoose: insertSeries, signal, showsTypes: true });
  const tables = new Tables({ onChoose: insertColumn, signal });
  const box = h("div", { class: "editor" });
  const button = h("button", { class: "primary", onclick: singleClick(() => (running ? running.abort() : runScript(toRun()))), title: "Ctrl+Enter" }, "Run");
  const dialect = h("select", { "aria-label": "Dialect", onchange: followDialect }, Object.entries(DIALECTS).map(([value, text]) => h("option", { value }, text)));
  const database = h("select", { class: "database", "aria-label": "Database", title: "The database of tables that are named without a schema", onchange: saveDraft });
  const past = h("select", { class: "past", "aria-label": "History" });
  const output = h("div", { class: "output" });
  place.append(tree.element, tables.element, h("div", { class: "content" },
    h("div", { class: "card" }, box, h("div", { class: "bar" }, button, dialect, database, past, h("span", { class: "hint" }, "Ctrl+Enter runs the selection or all, Tab completes"))), output));
  page.elements = [...place.children];
  const editor = sqlEditor(box, { onChange: saveDraft, onRun: () => running || runScript(toRun()), tableWords: () => (isStandard(typed()) ? tables.words : null) });
  let running = null;
  let shown = new AbortController(); // It aborts when the output is replaced.
  let isChart = false;
  let queried = null; // The script whose results the page shows, as JSON, if it only reads. It runs again after a reload.
  let cleared = null; // The last text in which the gateway has found no password.

  const choices = () => ({ dialect: dialect.value, database: isStandard({ dialect: dialect.value }) ? database.value : "" });
  const scriptOf = (text) => ({ sql: text.replace(/[;\s]+$/, ""), ...choices() });
  const typed = () => scriptOf(editor.text);
  const toRun = () => (editor.selection ? { ...scriptOf(editor.selection), selectedAt: editor.before.length } : typed());
  const hasOwnText = () => editor.text.trim() && EXAMPLES.every(({ sql }) => sql !== editor.text);
  const draft = () => ({ sql: editor.text, ...choices(), isChart, wasQueried: queried === JSON.stringify(typed()) });
  const shareSoon = debounced(shareDraft, TYPING_MS);

  const mayStore = (sql) => sql === cleared || !MAY_HAVE_PASSWORD.test(sql);

  // This tab keeps an ordinary draft at once. The storage of all tabs is on disk, and gets it only after the check.
  function saveDraft() {
    store("draft", mayStore(editor.text) ? draft() : null, sessionStorage);
    shareSoon();
  }

  async function shareDraft() {
    const checked = draft();
    // A text that cannot be checked stays in this tab. Its error will show when it runs.
    const { hasPassword } = await parse(checked, signal).catch(() => ({}));
    if (signal.aborted || checked.sql !== editor.text || hasPassword === undefined) return;
    store("draft", hasPassword ? null : draft(), sessionStorage);
    if (hasPassword) return;
    cleared = checked.sql;
    store("draft", { ...checked, wasQueried: false });
  }

  // Keeps a draft that another text replaces as an entry of the history, unless the history has it already.
  function setAside(replaced, next) {
    const isSame = ({ sql }) => scriptOf(sql).sql === scriptOf(replaced.sql).sql;
    if (!replaced.sql.trim() || !mayStore(replaced.sql) || [next, ...history(), ...EXAMPLES].some(isSame)) return;
    store("replaced", replaced, sessionStorage);
    drawHistory();
  }

  function open(script, { canUndo = false } = {}) {
    dialect.value = Object.hasOwn(DIALECTS, script.dialect) ? script.dialect : "current";
    drawDatabases(script.database ?? "");
    if (canUndo) editor.replace(script.sql);
    else editor.text = script.sql;
    followDialect();
  }

  function followDialect() {
    const showsTables = isStandard(typed());
    if (showsTables && !hasOwnText()) editor.text = ""; // The examples are in IoTDB's SQL.
    if (showsTables) tables.reload().then(() => drawDatabases(database.value));
    database.hidden = !showsTables;
    tree.element.hidden = showsTables;
    tables.element.hidden = !showsTables;
    saveDraft();
  }

  // The chosen database stays in the list even if it is gone, so that an old link fails instead of reading another one.
  // Its value is its path, because the plain names `root` and `postgres` mean all databases.
  function drawDatabases(chosen) {
    const paths = new Set(["", ...(tables.tables ?? []).map(({ schema }) => `root.${schema}`), chosen]);
    database.replaceChildren(...[...paths].map((value) => h("option", { value }, value.replace(/^root\./, "") || "All databases")));
    database.value = chosen;
  }

  // `query` replaces an editor without a text of the user. Else `source` is inserted after FROM, and `name` elsewhere.
  function insert({ query, source, name, hasTime = true }) {
    if (hasOwnText()) return editor.insert(/\b(from|join)\s+$/i.test(editor.before) ? source : name);
    editor.text = `${query}\n${hasTime ? "ORDER BY time DESC " : ""}LIMIT 100`;
    editor.focus();
  }

  function insertSeries(names) { insert({ query: selectOf([names]), source: sqlPath(names.slice(0, -1)), name: quoted(names.at(-1)) }); }

  function insertColumn(table, column, hasTime) {
    const columns = !hasTime || ["*", "time"].includes(column) ? column : `time, ${column}`;
    insert({ query: `SELECT ${columns}\nFROM ${table}`, source: table, name: column, hasTime });
  }

  function drawHistory() {
    const replaced = stored("replaced", sessionStorage);
    const all = [...(replaced ? [replaced] : []), ...history(), ...EXAMPLES];
    const labelOf = (script) => (script === replaced ? "Draft: " : "") + script.sql.replace(/\s+/g, " ").slice(0, 90);
    past.replaceChildren(h("option", {}, "History"), ...all.map((script) => h("option", {}, labelOf(script))));
    past.onchange = () => {
      const chosen = all[past.selectedIndex - 1];
      past.selectedIndex = 0;
      setAside(draft(), chosen);
      open(chosen, { canUndo: true });
    };
  }

  function addToHistory(script) {
    const all = [script, ...history().filter(({ sql }) => sql !== script.sql)];
    store("history", all.slice(0, HISTORY_MAX));
    drawHistory();
  }

  // Runs `work` with a signal that the button Stop aborts. Earlier work is stopped.
  async function stoppable(work) {
    running?.abort();
    const mine = new AbortController();
    running = mine;
    button.textContent = "Stop";
    await work(AbortSignal.any([signal, mine.signal]));
    if (running !== mine) return;
    running = null;
    button.textContent = "Run";
  }

  function runScript(script, { isFromLink = false } = {}) {
    if (!script.sql.trim()) return;
    shown.abort();
    shown = new AbortController();
    const list = h("div", {}, loading("Running"));
    output.replaceChildren(list);
    stoppable(async (stop) => {
      page.progress = isFromLink ? null : "before its first statement";
      let isComplete = false;
      try {
        const { statements, hasPassword } = await parse(script, stop);
        const mayWrite = !statements.every(onlyReads);
        if (!mayWrite) page.progress = null;
        queried = mayWrite ? null : JSON.stringify(script);
        saveDraft();
        list.replaceChildren();
        const onDone = (done) => {
          if (mayWrite) page.progress = `after ${done} of ${counted(statements.length, "statement")}`;
          if (done === 1 && !hasPassword && !signal.aborted) addToHistory(script);
        };
        if (!statements.length) list.append(status("There is no statement."));
        else if (isFromLink && mayWrite) list.append(status("This statement has not run, because it may change data. Check it, then press Run."));
        else isComplete = await runInOrder(script, statements, list, stop, onDone);
      } catch (error) {
        list.replaceChildren(isAbort(error) ? status("Stopped") : failed(error));
      }
      page.progress = null;
      if (!signal.aborted) markLink(isComplete ? "done" : "stopped");
    });
  }

  // Returns true if all statements have succeeded. After each success, `onDone` gets their number so far.
  async function runInOrder(script, statements, list, stop, onDone) {
    const lifetime = AbortSignal.any([signal, shown.signal]);
    let done = 0;
    for (const statement of statements) {
      const step = { script, statement, lifetime, message: h("div", { class: "message" }), answer: h("div", { class: "answer" }) };
      list.append(h("section", { class: "step" }, statements.length > 1 && h("pre", {}, statement.sql), step.message, step.answer));
      if (!(await runStep(step, FIRST_ROWS, stop))) break;
      done += 1;
      onDone(done);
    }
    const left = statements.length - done - 1;
    if (left > 0) list.append(note(`${counted(left, "later statement has", "later statements have")} not run.`));
    if (!statements.slice(0, done + 1).every(onlyReads)) (isStandard(script) ? tables : tree).reload();
    return done === statements.length;
  }

  // True if the statement has succeeded.
  async function runStep(step, limit, stop, confirmed = false) {
    const { statement, message, answer } = step;
    step.view?.abort();
    answer.replaceChildren();
    message.replaceChildren(loading("Running"));
    try {
      const begun = performance.now();
      const result = await engineOf(statement).run(statement, { limit, confirmed, signal: stop });
      if (result.confirm) {
        message.replaceChildren(status("The statement has not run."));
        return (await ask(statement, result.confirm, stop)) && runStep(step, limit, stop, true);
      }
      if (statement.new_password) usePassword(statement.new_password);
      showResult(step, result, limit, performance.now() - begun);
      return true;
    } catch (error) {
      showError(step, error);
      return false;
    }
  }

  function showResult(step, result, limit, ms) {
    const { statement, message, answer } = step;
    const hints = statement.changes_session ? [...result.hints, SESSION_WARNING] : result.hints;
    message.replaceChildren(status(summaryOf(result, ms)), ...hints.map(note));
    if (!result.columns || !rowCount(result)) return;
    step.view = new AbortController();
    answer.append(...resultView(statement, result, {
      limit,
      isChart,
      onView: (chosen) => { isChart = chosen; saveDraft(); },
      onMore: (more) => running || stoppable((stop) => runStep(step, more, stop)),
      signal: AbortSignal.any([step.lifetime, step.view.signal]),
    }));
  }

  function showError({ script, statement, message }, error) {
    if (isAbort(error)) return message.replaceChildren(status(onlyReads(statement) ? "Stopped" : "Stopped waiting. The statement may still take effect."));
    message.replaceChildren(failed(error));
    const found = /line (\d+), column (\d+)/.exec(error.message);
    const start = script.selectedAt ?? 0;
    if (found && editor.text.startsWith(script.sql, start)) editor.markError(start + statement.offset, Number(found[1]), Number(found[2]));
  }

  // Asks before a statement destroys data, and resolves to true if it may run. Enter and Escape cancel.
  function ask(statement, question, stop) {
    return new Promise((resolve) => {
      const dialog = h("dialog", { class: "card", "aria-label": "Confirm", onclose: () => { dialog.remove(); resolve(dialog.returnValue === "run"); } },
        h("form", { method: "dialog" },
          h("h2", {}, question), h("pre", {}, statement.sql), h("p", { class: "hint" }, `${DIALECTS[statement.dialect]}. This cannot be undone.`),
          h("div", { class: "bar" }, h("span", { class: "gap" }), h("button", { autofocus: true }, "Cancel"), h("button", { class: "primary danger", value: "run" }, "Run it"))));
      stop.addEventListener("abort", () => dialog.close());
      document.body.append(dialog); // The user may be on another page.
      dialog.showModal();
    });
  }

  function followAddress() {
    const given = parameters();
    const linked = given.has("sql") && { ...Object.fromEntries(given), isChart: given.get("view") === "chart", wasQueried: true };
    const saved = stored("draft", sessionStorage) ?? stored("draft") ?? EXAMPLES[0];
    const script = linked || saved;
    remember("sql", []);
    isChart = Boolean(script.isChart);
    setAside(editor.text ? draft() : saved, script);
    open(script);
    // A link must not stop a script that writes.
    if (script.wasQueried && !page.progress) runScript(typed(), { isFromLink: true });
  }

  addEventListener("hashchange", () => pageName() === "sql" && parameters().has("sql") && followAddress(), { signal });
  signal.addEventListener("abort", shareSoon.cancel);
  drawHistory();
  followAddress();
}

function summaryOf(result, ms) {
  const took = `${Math.ceil(ms).toLocaleString("en")} ms`;
  if (!result.columns) return `Done in ${took}`;
  const rows = counted(rowCount(result), "row");
  return result.is_cut ? `The first ${rows}, in ${took}. The result has more.` : `${rows} in ${took}`;
}
