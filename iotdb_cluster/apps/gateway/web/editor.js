// The SQL editor: highlighting, completion of words and paths, and a mark at the position of an error.

import { request } from "./api.js";
import { debounced, h } from "./dom.js";
import { quoted } from "./paths.js";
import { autoComplete, createEditor, cursorPosition, insertText, languages, registerCompletions, strictFilter } from "./vendor/prism-code-editor.min.js";

const TYPING_MS = 120;
const KEYWORDS = (
  "SELECT FROM WHERE AND OR NOT BETWEEN IN IS NULL LIKE REGEXP AS CASE WHEN THEN ELSE END GROUP ORDER ALIGN BY HAVING ASC DESC LIMIT OFFSET SLIMIT SOFFSET " +
  "FILL PREVIOUS LINEAR LAST DEVICE LEVEL TAGS ATTRIBUTES INSERT INTO VALUES DELETE CREATE ALIGNED TIMESERIES DATABASE DATABASES WITH DATATYPE ENCODING " +
  "SHOW COUNT DEVICES CHILD PATHS NODES CLUSTER QUERIES FUNCTIONS STORAGE TTL SET UNSET EXPLAIN FLUSH KILL USER ROLE GRANT REVOKE TO ON OF PRIVILEGES " +
  "ALTER ADD DROP LIST BOOLEAN INT32 INT64 FLOAT DOUBLE TEXT STRING BLOB TIMESTAMP DATE"
).split(" ");
const STANDARD_KEYWORDS = "DISTINCT JOIN ASOF LEFT RIGHT FULL USING OVER PARTITION WITHIN FILTER INTERVAL UNION".split(" ");
const FUNCTIONS = "avg count sum min_value max_value first_value last_value min_time max_time stddev abs round diff derivative now".split(" ");
const WORDS = [...[...KEYWORDS, "root", "time"].map((label) => ({ label })), ...FUNCTIONS.map((name) => ({ label: `${name}()`, insert: `${name}()`, tabStops: [name.length + (name === "now" ? 2 : 1)] }))];
const STANDARD_WORDS = [..."SELECT FROM WHERE GROUP ORDER HAVING LIMIT BETWEEN DESC".split(" "), ...STANDARD_KEYWORDS].map((label) => ({ label }));
const NAME = /(?:[\p{L}\p{N}_]+|`(?:[^`]|``)+`)/u.source;
const PATH_BEFORE = new RegExp(`(?<![\\w.])(root(?:\\.${NAME})*)\\.(\`[^\`]*|[\\p{L}\\p{N}_]*)$`, "u");

languages.sql = {
  comment: /--.*|\/\*[^]*?(?:\*\/|$)/g,
  string: /'(?:[^']|'')*'|"(?:[^"]|"")*"/g,
  path: new RegExp(`\\broot\\b(?:\\.(?:${NAME}|\\*)+)*|\`(?:[^\`]|\`\`)*\``, "gu"),
  function: /\b(?!(?:by|values|in|and|or|not|where)\b)[a-z_]\w*(?=\()/i,
  keyword: new RegExp(`(?<!\\.)\\b(?:${[...KEYWORDS, ...STANDARD_KEYWORDS].join("|")})\\b(?!\\.)`, "i"),
  number: /\b\d{4}-\d\d-\d\d(?:T[\d:.]+(?:Z|[+-][\d:]+)?)?|\b\d[\w.]*|\b(?:true|false)\b/i,
};

// `tableWords` returns the names of tables and columns while the text is standard SQL, and else null.
export function sqlEditor(place, { onChange, onRun, tableWords }) {
  const completion = autoComplete({ filter: strictFilter });
  const editor = createEditor(place, { language: "sql", wordWrap: true }, cursorPosition(), completion);
  const { textarea } = editor;
  const marks = h("div", { class: "marks", "aria-hidden": "true" });
  editor.lines[0].append(marks);
  textarea.ariaLabel = "SQL";
  editor.on("update", (text) => { marks.replaceChildren(); onChange(text); });
  textarea.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    // This closes the list of completions.
    textarea.blur();
    textarea.focus();
    onRun();
  });
  editor.container.addEventListener("click", (event) => event.target === editor.container && textarea.focus());

  // The library asks for completions synchronously. So the names below a path are fetched first, and it is asked again.
  let known = {}; // {path, prefix, names, isAll}
  let wanted;
  const fetchNames = debounced(async () => {
    const [asked, text] = [wanted, editor.value];
    // Without names there is no completion. The statement will show the error when it runs.
    const { rows, total } = await request("GET", "/api/tree", { parameters: { parent: asked.path, prefix: asked.prefix } }).catch(() => ({ rows: [] }));
    known = { ...asked, names: rows.map(({ names }) => names.at(-1)), isAll: rows.length === total };
    if (editor.focused && editor.value === text) completion.startQuery();
  }, TYPING_MS);
  textarea.addEventListener("blur", () => { known = {}; fetchNames.cancel(); });

  function namesBelow(path, prefix) {
    wanted = { path, prefix };
    if (known.path !== path || !(known.isAll ? prefix.startsWith(known.prefix) : prefix === known.prefix)) fetchNames();
    return known.path === path ? known.names : [];
  }

  function words() {
    const names = tableWords();
    return names ? [...STANDARD_WORDS, ...names] : WORDS;
  }

  registerCompletions(["sql"], {
    sources: [({ lineBefore, pos }) => {
      const [, path, prefix] = PATH_BEFORE.exec(lineBefore.slice(-300)) ?? [];
      const typed = prefix ?? /(?<![\w.'"`])[a-z_]\w+$/i.exec(lineBefore.slice(-300))?.[0];
      if (typed === undefined) return null;
      const options = path ? namesBelow(path, prefix.replace("`", "")).map((name) => ({ label: typed[0] === "`" ? `\`${name}\`` : name, insert: quoted(name) })) : words();
      // After a complete word, Enter begins a new line.
      return options.some(({ label }) => label.toLowerCase() === typed.toLowerCase()) ? null : { from: pos - typed.length, options };
    }],
  });

  return {
    get text() { return editor.value; },
    set text(value) { editor.setOptions({ value }); },
    get before() { return editor.value.slice(0, textarea.selectionStart); },
    get selection() { return editor.value.slice(textarea.selectionStart, textarea.selectionEnd); },
    insert: (text) => insertText(editor, text),
    // Replaces the whole text as typing would, so that undo brings it back.
    replace: (text) => insertText(editor, text, 0, editor.value.length),
    focus: () => textarea.focus(),
    // Underlines a token of the statement at `offset`, and puts the cursor there. Line and column count from 1.
    markError(offset, line, column) {
      const lines = editor.value.slice(offset).split("\n");
      const before = editor.value.slice(0, offset) + [...lines.slice(0, line - 1), [...(lines[line - 1] ?? "")].slice(0, column - 1).join("")].join("\n");
      const [token] = /^(?:[\p{L}\p{N}_]+|\S|)/u.exec(editor.value.slice(before.length));
      marks.replaceChildren(before, h("mark", {}, token || " "), editor.value.slice(before.length + token.length));
      textarea.focus();
      // A selection stays. Without it, the next Ctrl+Enter would run the whole text.
      if (!this.selection) textarea.setSelectionRange(before.length, before.length);
    },
  };
}
