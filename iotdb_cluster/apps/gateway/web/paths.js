// Paths. The console holds a path as a list of names without quotes, beginning with "root".

const PLAIN = /^[A-Za-z_][A-Za-z0-9_]*$/;
// Alone, these words mean something else than a series.
const RESERVED = /^(and|or|not|from|select|where|root|time|timestamp|last|null|true|false|case|nan|now|infinity|distinct)$/i;

export const backticked = (name) => `\`${name.replaceAll("`", "``")}\``;
export const quoted = (name) => (PLAIN.test(name) && !RESERVED.test(name) ? name : backticked(name));
// False for an expression, such as the name of the column `avg(root.plant.press.load)`.
export const isPlainPath = (text) => /^root(\.([\p{L}\p{N}_]+|`([^`]|``)+`))+$/u.test(text);
export const sqlPath = (names) => ["root", ...names.slice(1).map(quoted)].join(".");
// The same path for the SELECT clause of a query FROM root.
export const belowRoot = (names) => names.slice(1).map(quoted).join(".");
export const namesOf = (path) =>
  [...path.matchAll(/`((?:[^`]|``)*)`|[^.`]+/g)].map((found) => (found[1] === undefined ? found[0] : found[1].replaceAll("``", "`")));

// A SELECT of these series, with the part that their paths share in FROM.
export function selectOf(paths) {
  let shared = 1;
  while (paths.every((names) => shared < names.length - 1 && names[shared] === paths[0][shared])) shared += 1;
  return `SELECT ${paths.map((names) => belowRoot(names.slice(shared - 1))).join(", ")}\nFROM ${sqlPath(paths[0].slice(0, shared))}`;
}
