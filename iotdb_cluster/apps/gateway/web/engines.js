// The two kinds of SQL behind one interface. A statement is {sql, dialect, database}, and its result is that of `run` in
// api.js. Only standard SQL has a `database`: that of tables without a schema. Without one, all databases count.

import { request, run, saveResponse } from "./api.js";
import { standardTracks, tracksOf } from "./tracks.js";

export const DIALECTS = { current: "Current dialect", 2020: "2020 dialect", standard: "Standard SQL" };
export const isStandard = ({ dialect }) => dialect === "standard";

// The types that decide how a column is shown. Numbers that came as strings stay strings, and so keep all digits.
const SHOWN_TYPES = [[/^(smallint|integer|bigint|real|double precision|numeric)$/, "DOUBLE"], [/^boolean$/, "BOOLEAN"], [/^(timestamp[^[]*|date)$/, "ISO_TIME"]];

const iotdb = {
  run: ({ sql, dialect }, options) => run(sql, { dialect, advice: true, ...options }),
  download: ({ sql, dialect }, name) => saveResponse("/api/sql/download", { body: sql, dialect }, name),
  tracksOf,
};

const parametersOf = (database) => (database ? { database } : undefined);

const standard = {
  async run({ sql, database, confirm }, { limit, confirmed, signal }) {
    if (confirm && !confirmed) return { confirm };
    const result = await request("POST", "/api/standard_sql", { body: { sql, row_limit: limit }, parameters: parametersOf(database), signal });
    const types = result.types.map((type) => SHOWN_TYPES.find(([names]) => names.test(type))?.[1] ?? "TEXT");
    const hints = (result.warnings ?? []).map((warning) => `warning: ${warning}`);
    if (!result.names.length) return { hints };
    return { ...result, types, typeNames: result.types, hints };
  },
  download: ({ sql, database }, name) => saveResponse("/api/standard_sql/download", { body: { sql }, parameters: parametersOf(database) }, name),
  tracksOf: standardTracks,
};

export const engineOf = (statement) => (isStandard(statement) ? standard : iotdb);

// The `statements` of a text, and whether it `hasPassword`. Each statement has its `offset` in the text, and what the
// gateway's parser says of it: `only_reads`, `changes_session` and `new_password`.
export async function parse({ sql, dialect, database }, signal) {
  const { statements, has_password: hasPassword } = await request("POST", "/api/sql/split", { body: sql, parameters: { dialect }, signal });
  let end = 0;
  const located = (statement) => {
    // A single statement keeps the comments before it, so that an error names the line of the editor.
    if (!sql.includes(";")) return { ...statement, sql, dialect, database, offset: 0 };
    const offset = sql.indexOf(statement.sql, end);
    end = offset + statement.sql.length;
    return { ...statement, dialect, database, offset };
  };
  return { statements: statements.map(located), hasPassword };
}
