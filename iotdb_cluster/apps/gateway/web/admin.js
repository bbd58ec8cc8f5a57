// Page "Admin": problems, jobs, refused writes, the last backup, continuous queries, TTLs and users. It only reads.
// All statements run with the login of the user, so the nodes decide what that user may see.

import { isAbort, request, run, toNs, user } from "./api.js";
import { problemList } from "./cluster.js";
import { ago, counted, duration, failed, h, isoTime, loading, number, replaceKeepingSelection, time } from "./dom.js";
import { backticked } from "./paths.js";
import { listing, rowCount } from "./table.js";

// SHOW CONTINUOUS QUERIES may write to the logs of data groups, so the page does not ask often.
const REFRESH_MS = 30000;
const ROWS_MAX = 200;
const NO_PERMISSION = 803;
const TROUBLES = new Set(["SILENT", "WAITING", "DROPPING"]);
const TTL_UNITS = [["day", 864e5], ["hour", 36e5], ["minute", 6e4], ["second", 1e3], ["millisecond", 1]];

// Each section has a title, and a function that loads its content.
const SECTIONS = {
  problems: ["Problems", problems],
  jobs: ["Jobs", jobs],
  refusals: ["Refused writes", refusals],
  backup: ["Last backup", backup],
  queries: ["Continuous queries", queries],
  ttls: ["TTLs", ttls],
  users: ["Users", users],
};

export function adminPage(place, signal) {
  const bodies = Object.fromEntries(Object.keys(SECTIONS).map((name) => [name, h("div", {}, loading())]));
  const updated = h("span", { class: "hint" });
  const button = h("button", { onclick: refresh }, "Refresh");
  const privileges = new Map(); // By user, the cell with the privileges. An open one stays open after a refresh.
  let timer;
  place.append(
    h("div", { class: "title" }, h("h1", {}, "Administration"), updated, button),
    ...Object.entries(SECTIONS).map(([name, [title]]) => h("section", { "aria-label": title }, h("h2", {}, title), bodies[name])));

  // A section that fails or is slow does not hold up the others.
  async function refresh() {
    clearTimeout(timer);
    if (document.hidden) { timer = setTimeout(refresh, REFRESH_MS); return; }
    button.disabled = true;
    const context = { signal, privileges, cluster: request("GET", "/api/cluster", { signal }) };
    await Promise.all(Object.entries(SECTIONS).map(async ([name, [, load]]) => {
      const content = await load(context).catch(explained);
      replaceKeepingSelection(bodies[name], ...[content].flat().filter(Boolean));
    }));
    if (signal.aborted) return;
    updated.textContent = `as of ${new Date().toLocaleTimeString("en-GB")}`;
    button.disabled = false;
    timer = setTimeout(refresh, REFRESH_MS);
  }

  signal.addEventListener("abort", () => clearTimeout(timer));
  refresh();
}

const plain = (...text) => h("p", { class: "card plain" }, ...text);
const moment = (ns) => h("span", { class: "moment", title: time(ns) }, ago(ns));

function explained(error) {
  if (isAbort(error)) return null;
  return error.code === NO_PERMISSION ? plain(`You may not see this. ${error.message}`) : failed(error);
}

// The rows of a statement as objects, and notes about rows that are missing.
async function rowsOf(sql, signal) {
  const result = await run(sql, { signal, limit: ROWS_MAX, advice: true });
  const rows = Array.from({ length: rowCount(result) }, (_, at) => ({
    Time: result.times?.[at],
    ...Object.fromEntries(result.names.map((name, place) => [name, result.columns[place][at]])),
  }));
  const texts = result.hints.filter((hint) => hint.startsWith("warning: "));
  if (result.is_cut) texts.push(`These are the first ${ROWS_MAX} rows. ${sql} lists all.`);
  return { rows, notes: texts.map((text) => h("p", { class: "note" }, text)) };
}

// The samples of a metric on all nodes.
const samplesOf = ({ nodes }, name) => Object.values(nodes).flatMap(({ samples }) => samples.filter((sample) => sample.name === name));

async function problems({ cluster }) {
  return problemList((await cluster).cluster);
}

async function jobs({ signal }) {
  const { rows, notes } = await rowsOf("SHOW JOBS", signal);
  if (!rows.length) return plain("No job that you may see has reported. An MQTT subscriber reports if it has a --client-id.");
  const momentOf = (iso) => moment(BigInt(Date.parse(iso)) * 1000000n);
  const incident = (label, text, iso) => iso !== null && h("p", { class: "long" }, h("b", {}, label), " ", momentOf(iso), `: ${text ?? ""}`);
  const jobRow = (row) => [
    [h("b", { class: "long" }, row.Name), h("small", {}, ` ${row.Kind}, as ${row.User}`)],
    [h("span", { class: TROUBLES.has(row.State) ? "problem" : "" }, row.State.toLowerCase()), row.Reason && h("p", { class: "long" }, row.Reason)],
    momentOf(row.LastReport),
    row.Progress === null ? "–" : momentOf(row.Progress),
    h("span", { class: "long" }, row.Counts ?? "–"),
    row.LastDropTime === null && row.LastFaultTime === null ? "–" : [incident("Dropped", row.LastDrop, row.LastDropTime), incident("Fault", row.LastFault, row.LastFaultTime)],
  ];
  return [...notes, listing(["Job", "State", "Last report", "Done up to", "Counts", "Last errors"], rows.map(jobRow))];
}

async function refusals({ signal }) {
  const { rows, notes } = await rowsOf("SHOW REFUSED WRITES", signal);
  if (!rows.length) return [...notes, plain("No write that you may see was refused since the nodes started.")];
  const requests = ({ Requests, DurationSeconds }) => [number(Requests), Requests > 1 && DurationSeconds > 0 && h("small", {}, ` in ${duration(DurationSeconds)}`)];
  return [...notes, listing(
    ["Latest", "User", "Client", "Requests", "Cause"],
    rows.map((row) => [moment(toNs(row.Time)), row.User, row.Client, h("span", { class: "moment" }, requests(row)), h("span", { class: "long" }, row.Cause)]))];
}

async function backup({ cluster }) {
  const ages = samplesOf(await cluster, "backup_age_seconds").map(({ value }) => value);
  if (!ages.length) return h("p", { class: "note" }, "This cluster has no backup yet. Make one with ", h("code", {}, "iotdb-cluster backup DIRECTORY"), ".");
  const ns = BigInt(Math.round(Date.now() / 1000 - Math.max(0, Math.min(...ages)))) * 1000000000n;
  return plain(h("b", {}, ago(ns)), ` (${time(ns)})`);
}

async function queries({ cluster, signal }) {
  const [state, { rows, notes }, losses] = await Promise.all([cluster, rowsOf("SHOW CONTINUOUS QUERIES", signal), rowsOf("SHOW CQ LOSSES", signal)]);
  const lagOf = (name) => {
    const lags = samplesOf(state, "continuous_query_lag_seconds").filter(({ labels }) => labels.query === name).map(({ value }) => value);
    // The node that has applied the most knows the latest run.
    return lags.length ? duration(Math.min(...lags)) : "–";
  };
  const localTime = (iso, otherwise) => (iso === null ? otherwise : h("span", { class: "moment" }, isoTime(iso.replace(/\.\d+/, ""))));
  const errors = ({ LastError, WaitingExpiry }) => [LastError, WaitingExpiry && `The expiry of ${WaitingExpiry} waits for this query.`].filter(Boolean);
  const queryRow = (row) => [
    [h("b", {}, row.CQId), h("code", { class: "long" }, row.Query)],
    h("span", { class: row.State === "ACTIVE" ? "" : "problem" }, row.State.toLowerCase()),
    row.Creator,
    localTime(row.ComputedUntil, "–"),
    h("span", { class: "moment" }, lagOf(row.CQId)),
    errors(row).length ? h("span", { class: "problem long" }, errors(row).join(" ")) : "–",
  ];
  const lossRow = (row) => [row.CQId, localTime(row.From, "the beginning"), localTime(row.To, "–"), h("span", { class: "long" }, row.Reason)];
  return [
    ...notes,
    rows.length ? listing(["Query", "State", "Creator", "Computed until", { number: "Lag" }, "Error"], rows.map(queryRow)) : plain("There are no continuous queries."),
    ...losses.notes,
    losses.rows.length > 0 && h("h3", {}, "Losses and notices"),
    losses.rows.length > 0 && listing(["Query", "From", "To", "Reason"], losses.rows.map(lossRow)),
  ];
}

async function ttls({ signal }) {
  const { rows, notes } = await rowsOf("SHOW ALL TTL", signal);
  if (!rows.length) return plain("No database that you may see has a TTL. Points are kept for ever.");
  return [...notes, listing(["Path", "Points are kept for"], rows.map((row) => [row.Device, ttlText(row["TTL(ms)"])]))];
}

// The exact length, in the largest unit that divides it.
function ttlText(text) {
  if (text === "INF") return "ever";
  const [unit, length] = TTL_UNITS.find(([, each]) => Number(text) % each === 0);
  return counted(Number(text) / length, unit);
}

// Users who may not list the others still see their own privileges.
async function users({ signal, privileges }) {
  const { rows, notes } = await rowsOf("LIST USER", signal).catch((error) => {
    if (error.code !== NO_PERMISSION) throw error;
    return { rows: [{ User: user() }], notes: [h("p", { class: "hint" }, "You may see only your own account.")] };
  });
  const cellOf = async (name) => {
    const load = async () => cell.lastChild.replaceChildren(...[await privilegesOf(name, signal).catch(explained)].flat().filter(Boolean));
    const cell = privileges.get(name) ?? h("details", { ontoggle: () => cell.open && load() }, h("summary", { "aria-label": `Privileges of ${name}` }, "Show"), h("div", {}));
    privileges.set(name, cell);
    if (cell.open) await load();
    return cell;
  };
  const cells = await Promise.all(rows.map(({ User }) => cellOf(User)));
  return [...notes, listing(["User", "Privileges"], rows.map(({ User }, at) => [User, cells[at]]), "users")];
}

async function privilegesOf(name, signal) {
  const { rows, notes } = await rowsOf(`LIST PRIVILEGES OF USER ${backticked(name)}`, signal);
  const lines = [...Map.groupBy(rows, ({ Path, Role }) => `${Path || "root.**"}${Role ? `, by the role ${Role}` : ""}`)];
  return [...notes, ...(lines.length ? lines.map(([place, found]) => h("p", {}, h("b", {}, place), `: ${found.map(({ Privileges }) => Privileges).join(", ")}`)) : ["none"])];
}
