// The two kinds of SQL behind one interface. A statement is {sql, dialect, database}, and its result is that of `run` in
// api.js. Only standard SQL has a `database`: that of tables without a schema. Without one, all databases count.

import { download, request, run, saveResponse } from "./api.js";
import { standardTracks, tracksOf } from "./tracks.js";

export const DIALECTS = { current: "Current dialect", 2020: "2020 dialect", standard: "Standard SQL" };
export const isStandard = ({ dialect }) => dialect === "standard";

// The types that decide how a column is shown. Numbers that came as strings stay strings, and so keep all digits.
const SHOWN_TYPES = [[/^(smallint|integer|bigint|real|double precision|numeric)$/, "DOUBLE"], [/^boolean$/, "BOOLEAN"], [/^(timestamp[^[]*|date)$/, "ISO_TIME"]];

const iotdb = {
  run: ({ sql, dialect }, options) => run(sql, { dialect, advice: true, ...options }),
  download: ({ sql, dialect }, name) => download(sql, name, dialect),
  // Only such a statement may run without a click, or a second time: a link must not change data.
  onlyReads: ({ sql }) => /^\s*(select|show|count|list|explain)\s/i.test(sql) && !/into\b/i.test(sql),
  changesSession: ({ sql }) => /^\s*set\s+(?!ttl\b|storage\b)/i.test(sql),
  tracksOf,
};

const parametersOf = (database) => (database ? { database } : undefined);

const standard = {
  async run({ sql, database }, { limit, signal }) {
    const result = await request("POST", "/api/standard_sql", { body: { sql, row_limit: limit }, parameters: parametersOf(database), signal });
    const types = result.types.map((type) => SHOWN_TYPES.find(([names]) => names.test(type))?.[1] ?? "TEXT");
    const hints = (result.warnings ?? []).map((warning) => `warning: ${warning}`);
    return { ...result, types, typeNames: result.types, hints };
  },
  download: ({ sql, database }, name) => saveResponse("/api/standard_sql", { body: { sql }, parameters: parametersOf(database) }, name),
  onlyReads: () => true, // The PostgreSQL port refuses all writes.
  changesSession: ({ sql }) => /^\s*set\s/i.test(sql),
  tracksOf: standardTracks,
};

export const engineOf = (statement) => (isStandard(statement) ? standard : iotdb);

// The statements of a text, each with its `offset` in the text. The gateway splits it, because it knows the quotes
// and comments of each dialect.
export async function statementsOf({ sql, dialect, database }, signal) {
  if (!sql.includes(";")) return [{ sql, dialect, database, offset: 0 }];
  const { statements } = await request("POST", "/api/sql/split", { body: sql, parameters: { dialect }, signal });
  let end = 0;
  return statements.map((each) => {
    const offset = sql.indexOf(each, end);
    end = offset + each.length;
    return { sql: each, dialect, database, offset };
  });
}
