// Login, and the requests that the pages send to the gateway.

export class RequestError extends Error {
  constructor(status, body) {
    super(body.message);
    this.status = status;
    this.code = body.code;
  }
}

export const ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;
const LOGIN = "/grafana/v1/login";
const PER_MS = { ms: 1, us: 1e3, ns: 1e6 };
let account = sessionStorage.getItem("account");
let perMs = Number(sessionStorage.getItem("perMs") ?? 1);

export const user = () => (account ? new TextDecoder().decode(Uint8Array.from(atob(account), (c) => c.charCodeAt(0))).split(":")[0] : null);
export const isLoginNeeded = async () => (await request("GET", "/api/login")).is_needed;

function useAccount(name, password) {
  account = btoa(String.fromCharCode(...new TextEncoder().encode(`${name}:${password}`)));
}

// Continues the login after the user has changed their own password.
export function usePassword(password) {
  useAccount(user(), password);
  sessionStorage.setItem("account", account);
}

// Several clusters may lie below the paths of one proxy, and share the storage of the browser. So each visit asks for the unit.
export async function checkLogin() {
  perMs = PER_MS[(await request("GET", LOGIN)).timestamp_precision];
  sessionStorage.setItem("perMs", perMs);
}

export async function logIn(name, password) {
  const before = account;
  useAccount(name, password);
  try {
    await checkLogin();
  } catch (error) {
    account = before;
    throw error;
  }
  sessionStorage.setItem("account", account);
}

export function logOut() {
  account = null;
  sessionStorage.removeItem("account");
}

// A plain object as `body` is sent as JSON. `path` starts at the console's own, which a proxy may have put below another.
async function send(method, path, { parameters, body, dialect = "current", signal, keepalive } = {}) {
  const sentAccount = account;
  const headers = { Authorization: `Basic ${sentAccount}`, Accept: "application/json", "Time-Zone": ZONE, Sql: dialect };
  const isJson = body?.constructor === Object;
  if (isJson) headers["Content-Type"] = "application/json";
  // A browser has only six connections to a server. The state of the cluster must not queue behind statements.
  const priority = path === "/api/sql" ? "low" : "high";
  let response;
  try {
    response = await fetch(parameters ? `.${path}?${new URLSearchParams(parameters)}` : `.${path}`, { method, headers, signal, keepalive, priority, body: isJson ? JSON.stringify(body) : body });
  } catch (error) {
    if (isAbort(error)) throw error;
    throw new RequestError(0, { message: "The gateway does not respond." });
  }
  // If the user has logged in again meanwhile, this response is about the old login.
  if (response.status === 401 && path !== LOGIN && sentAccount && sentAccount === account) dispatchEvent(new Event("login-refused"));
  return response;
}

export const isAbort = (error) => error.name === "AbortError";

async function json(response) {
  const body = await response.json().catch((error) => {
    if (isAbort(error)) throw error;
    if (response.status === 413) throw new RequestError(413, { message: "A proxy refuses a request of this size. For nginx, raise client_max_body_size." });
    throw new RequestError(response.status, { message: `The response of the gateway is incomplete (HTTP status ${response.status}).` });
  });
  if (!response.ok || body.code > 200) throw new RequestError(response.status, body);
  return body;
}

export const request = async (method, path, options) => json(await send(method, path, options));

// Posts a request whose response is JSON Lines, and yields each line as it arrives.
export async function* events(path, options) {
  const response = await send("POST", path, options);
  if (!response.headers.get("Content-Type")?.startsWith("application/jsonl")) await json(response);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ; ) {
    const { done, value } = await reader.read().catch((error) => { throw isAbort(error) ? error : new RequestError(0, { message: "The connection to the gateway was lost." }); });
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    yield* lines.map((line) => JSON.parse(line));
  }
}

// The console counts in milliseconds, the cluster in its own unit. Only a BigInt holds all digits of nanoseconds.
export const toCluster = (ms) => BigInt(ms) * BigInt(perMs);
export const toNs = (time) => BigInt(time) * BigInt(1e6 / perMs);
export const fromNs = (ns) => ns / BigInt(1e6 / perMs);
export const toMs = (time) => Number(toNs(time) / 1000n) / 1000;

// A time in SQL. An early one is written as a date, because its number could look like a recent time in seconds.
export const timeSql = (ms) => (ms > 0 && ms < Date.UTC(1980) ? new Date(ms).toISOString().replace("Z", "+00:00") : toCluster(ms));

// Runs any statement. The result of a query has `names`, `types`, `columns`, `is_cut`, and `times` in the cluster's unit.
// Integers are BigInt where a number would round them.
export async function run(sql, { dialect, signal, ...parameters } = {}) {
  const result = await request("POST", "/api/sql", { body: sql, parameters, dialect, signal });
  return { ...result, columns: result.columns?.map((column, at) => column.map((value) => typed(value, result.types[at]))) };
}

// Converts a number that came as a string.
export function typed(value, type) {
  if (typeof value !== "string" || !NUMERIC.has(type)) return value;
  return type === "FLOAT" || type === "DOUBLE" || Number.isSafeInteger(Number(value)) ? Number(value) : BigInt(value);
}

export const NUMERIC = new Set(["INT32", "INT64", "FLOAT", "DOUBLE"]);

export const saveResponse = async (path, options, name) => saveFile(await csvOf(path, options), name);

// The response of a route for downloads, as a Blob.
export async function csvOf(path, options) {
  const response = await send("POST", path, options);
  if (!response.headers.get("Content-Type")?.startsWith("text/csv")) await json(response);
  return response.blob().catch(() => { throw new RequestError(0, { message: "The connection broke off before the end of the file." }); });
}

export function saveFile(blob, name) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(blob);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60000);
}
