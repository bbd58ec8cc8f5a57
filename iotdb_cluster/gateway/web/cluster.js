// Page "Cluster": nodes, databases, groups, moves and problems, live. The badge in the header shows the same state.

import { isAbort, request } from "./api.js";
import { bytes, failed, h, loading, number } from "./dom.js";
import { listing } from "./table.js";

const PAGE_REFRESH_MS = 2000;
const BADGE_REFRESH_MS = 5000;
const DATABASES_SHOWN = 20;
const TIMEOUT_MS = 20000; // A gateway that hangs must not leave the badge green.

let latest = null; // the last response of the gateway, or {error}
let previous = null;
let onUpdate = null;

// Asks for the state of the cluster until `signal` aborts, and shows it in the badge.
export async function watchCluster(badge, signal) {
  latest = null;
  while (!signal.aborted) {
    const now = await request("GET", "/api/cluster", { signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]) }).then((state) => ({ ...state, at: Date.now() }), (error) => ({ error }));
    if (now.error && isAbort(now.error)) return;
    [previous, latest] = [latest?.error ? null : latest, now];
    const { state, problems } = now.health ?? { state: "unavailable", problems: [now.error.message] };
    const nodes = now.cluster?.nodes ?? [];
    const alive = nodes.filter((node) => node.alive).length;
    badge.className = `health ${state}`;
    badge.title = problems.join("\n");
    badge.lastChild.replaceChildren(state, alive < nodes.length ? h("small", {}, ` (${alive} of ${nodes.length} nodes)`) : "");
    onUpdate?.();
    await new Promise((wake) => { setTimeout(wake, onUpdate ? PAGE_REFRESH_MS : BADGE_REFRESH_MS); });
  }
}

export function clusterPage(place, signal) {
  onUpdate = () => {
    if (!latest) place.replaceChildren(loading());
    else if (latest.error) place.replaceChildren(h("h1", {}, "Cluster"), failed(latest.error), loading("Trying again"));
    else draw(place, latest, previous);
  };
  signal.addEventListener("abort", () => { onUpdate = null; });
  onUpdate();
}

const sum = (node, name, chosen = () => true) => (node?.samples ?? []).filter((sample) => sample.name === name && chosen(sample.labels)).reduce((all, sample) => all + (sample.counts.length ? sample.counts.reduce((a, b) => a + b, 0) : sample.value), 0);

function draw(place, now, previous) {
  const { cluster, nodes, members } = now;
  const seconds = previous ? (now.at - previous.at) / 1000 : 0;
  const rate = (id, count) => (previous?.nodes[id] && nodes[id] && seconds ? Math.max(0, (count(nodes[id]) - count(previous.nodes[id])) / seconds) : null);
  const calls = (node) => sum(node, "call_seconds", ({ service }) => service === "ClientExtension");
  const alive = cluster.nodes.filter((node) => node.alive).length;
  const isLed = (group) => group.leader in nodes;
  const nameOf = (id) => { const found = cluster.nodes.find((node) => node.identifier === id); return found ? `${found.ip}:${found.meta_port}` : String(id); };
  const member = (group, id) => {
    const found = group.members.find(({ node }) => node === id);
    const note = !(id in nodes) ? " down" : found?.applied < group.commit ? ` −${number(group.commit - found.applied)}` : "";
    return h("span", { class: `member ${id in nodes ? found?.role ?? "" : "down"}` }, nameOf(id), note);
  };
  const tile = (name, value, note = "") => h("div", { class: "card tile" }, h("small", {}, name), h("b", {}, value), h("span", {}, note));
  const total = (count) => { const rates = Object.keys(nodes).map((id) => rate(id, count)); return rates.some((each) => each !== null) ? rates.reduce((a, b) => a + (b ?? 0), 0) : null; };
  const databases = Object.entries(cluster.databases).sort(([, a], [, b]) => sizeOf(b) - sizeOf(a));
  place.replaceChildren(h("div", {},
    h("h1", {}, cluster.cluster_name === "default" ? "Cluster" : cluster.cluster_name),
    problemList(cluster.problems),
    h("div", { class: "tiles" },
      tile("Nodes", `${alive} of ${cluster.nodes.length}`, alive === cluster.nodes.length ? "all respond" : "respond"),
      tile("Groups", `${cluster.groups.filter(isLed).length} of ${cluster.groups.length}`, "have a leader"),
      tile("Requests", total(calls) === null ? "…" : `${number(Math.round(total(calls)))}/s`, "from clients"),
      tile("Rebalancing", cluster.slots_to_move ? `${number(cluster.slots_to_move)} slots` : cluster.change ? "pending" : "none", cluster.change ?? "no data is moving")),
    h("h2", {}, "Nodes"),
    h("div", { class: "nodes" }, cluster.nodes.map((node) => nodeCard(node, nodes[node.identifier], cluster, rate, calls))),
    databases.length ? h("h2", {}, databases.length > DATABASES_SHOWN ? `The largest of ${number(databases.length)} databases` : "Databases") : null,
    databases.length ? databaseTable(databases.slice(0, DATABASES_SHOWN), nameOf) : null,
    cluster.moves.length ? h("h2", {}, "Moving slots") : null,
    cluster.moves.length ? moveTable(cluster.moves, nameOf) : null,
    h("h2", {}, "Groups"),
    listing(["Group", "Leader", { number: "Term" }, { number: "Committed" }, "Members and their lag"], cluster.groups.map((group) => [
      group.group === "meta" ? "meta" : `data of ${nameOf(group.header)}`,
      isLed(group) ? nameOf(group.leader) : h("b", { class: "problem" }, "none"),
      group.term,
      number(group.commit),
      members[group.group].map((id) => member(group, id)),
    ]))));
}

function moveTable(moves, nameOf) {
  const progress = (move) => {
    if (move.state === "copying" && !move.copies.length) return "the source prepares its files";
    const [copied, all] = ["copied_bytes", "total_bytes"].map((name) => move.copies.reduce((a, copy) => a + copy[name], 0));
    return [h("progress", { max: all || 1, value: copied }), ` ${bytes(copied)}`];
  };
  const rows = moves.map((move) => [nameOf(move.source), nameOf(move.target), move.slots, move.state, progress(move)]);
  return listing(["From", "To", { number: "Slots" }, "State", "Copied"], rows);
}

export function problemList(problems) {
  if (!problems.length) return h("p", { class: "card fine" }, "Everything is in order.");
  const row = ({ kind, severity, message }) => h("li", { class: `card ${severity}` }, h("b", {}, severity), h("span", {}, message), h("code", {}, kind));
  return h("ul", { class: "problems", role: "alert" }, problems.map(row));
}

const sizeOf = (database) => Object.values(database.region_bytes).reduce((a, b) => a + b, 0);

function databaseTable(databases, nameOf) {
  const rows = databases.map(([path, each]) => [
    path,
    bytes(sizeOf(each)),
    each.moving_bytes ? bytes(each.moving_bytes) : "–",
    Object.entries(each.region_bytes).map(([header, size]) => h("span", { class: "member" }, `${nameOf(Number(header))} · ${bytes(size)}`)),
  ]);
  return listing(["Database", { number: "Size" }, { number: "Still to move" }, "Regions, by data group"], rows, "databases");
}

function nodeCard(node, own, cluster, rate, calls) {
  const fact = (name, value) => h("div", {}, h("dt", {}, name), h("dd", {}, value));
  const leads = cluster.groups.filter((group) => group.leader === node.identifier).length;
  const head = h("header", {}, h("i", { class: `lamp ${node.alive ? "good" : "bad"}` }), h("b", {}, `${node.ip}:${node.meta_port}`), h("small", {}, node.state === "voter" ? "" : node.state));
  if (!own) return h("div", { class: "card node-card down" }, head, h("p", {}, node.silent_s === null ? "Does not respond." : `Has not responded for ${Math.round(node.silent_s)} s.`));
  const id = node.identifier;
  const busy = rate(id, (each) => sum(each, "process_cpu_seconds_total"));
  const sync = own.samples.find((sample) => sample.name === "log_sync_seconds");
  const syncs = sync ? sync.counts.reduce((a, b) => a + b, 0) : 0;
  return h("div", { class: "card node-card" }, head, h("dl", {},
    fact("Client port", node.client_port),
    fact("Leads", `${leads} ${leads === 1 ? "group" : "groups"}`),
    fact("Slots", number(node.slots)),
    fact("Data", `${bytes(node.data_bytes)} (${Math.round(node.share * 100)} %)`),
    fact("Requests", rate(id, calls) === null ? "…" : `${number(Math.round(rate(id, calls)))}/s`),
    fact("CPU", busy === null ? "…" : `${Math.round(busy * 100)} %`),
    fact("Memory", bytes(sum(own, "process_resident_memory_bytes"))),
    fact("Log sync", syncs ? `${number(Number(((sync.value / syncs) * 1000).toPrecision(2)))} ms` : "–"),
    fact("Free disk", bytes(own.disk_free_bytes)),
    fact("Version", own.version)));
}
