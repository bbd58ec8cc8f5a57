// Page "Cluster": nodes, databases, groups, moves and problems, live. The badge in the header shows the same state.

import { isAbort, request } from "./api.js";
import { bytes, duration, failed, h, loading, number, replaceKeepingSelection } from "./dom.js";
import { listing } from "./table.js";

const PAGE_REFRESH_MS = 2000;
const BADGE_REFRESH_MS = 5000;
const DATABASES_SHOWN = 20;
const TIMEOUT_MS = 20000; // A gateway that hangs must not leave the badge green.

// The words of the API, in those of an operator.
const NODE_STATES = { voter: "", joining: "being added", learner: "being added", leaving: "being removed" };
const MOVE_STATES = { copying: "copying", fenced: "finishing, while its writes wait", moved: "done, cleaning up", "given up": "aborted, cleaning up" };

let latest = null; // the last response of the gateway, or {error}
let previous = null;
let onUpdate = null;
let consoles = []; // the addresses of the other nodes' consoles, as of the last response

// Asks for the state of the cluster until `signal` aborts, and shows it in the badge.
export async function watchCluster(badge, signal) {
  latest = null;
  while (!signal.aborted) {
    const now = await request("GET", "/api/cluster", { signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]) }).then((state) => ({ ...state, at: Date.now() }), (error) => ({ error }));
    if (now.error && isAbort(now.error)) return;
    [previous, latest] = [latest?.error ? null : latest, now];
    if (!now.error) consoles = otherConsoles(now.nodes);
    // Without a response, nothing is known about the cluster. Its other nodes may well be running.
    const { state, problems } = now.health ?? { state: "unknown", problems: [now.error.message] };
    const nodes = now.cluster?.nodes ?? [];
    const alive = nodes.filter((node) => node.alive).length;
    badge.className = `health ${state}`;
    badge.title = problems.map(withGroupNames).join("\n");
    badge.lastChild.replaceChildren(now.error ? "no connection" : state, alive < nodes.length ? h("small", {}, ` (${alive} of ${nodes.length} nodes)`) : "");
    onUpdate?.();
    await new Promise((wake) => { setTimeout(wake, onUpdate ? PAGE_REFRESH_MS : BADGE_REFRESH_MS); });
  }
}

// A console on a loopback address is of use only on its own machine.
function otherConsoles(nodes) {
  const isLoopback = ({ hostname }) => /^(127\..*|localhost|\[::1\])$/.test(hostname);
  const urls = Object.values(nodes).map((node) => URL.parse(node.gateway_url)).filter((url) => /^https?:$/.test(url?.protocol));
  return urls.filter((url) => url.origin !== location.origin && (isLoopback(location) || !isLoopback(url))).map((url) => url.origin).sort();
}

function consoleLinks() {
  const links = consoles.flatMap((origin) => [" ", h("a", { href: `${origin}/#cluster` }, origin)]);
  return h("p", { class: "note" }, "The cluster may still be working. Try the console of another node", links.length ? ":" : ".", links);
}

export function clusterPage(place, signal) {
  onUpdate = () => {
    if (!latest) place.replaceChildren(loading());
    else if (place.matches(":active")) return; // The user is selecting text, or clicking a link.
    else if (latest.error) replaceKeepingSelection(place, h("h1", {}, "Cluster"), failed(latest.error), consoleLinks(), loading("Trying again"));
    else draw(place, latest, previous);
  };
  signal.addEventListener("abort", () => { onUpdate = null; });
  onUpdate();
}

// The address of a node. While it is replaced, two nodes may have one address; then the identifier tells them apart.
function nameOf(id) {
  const addressOf = ({ ip, meta_port }) => `${ip.includes(":") ? `[${ip}]` : ip}:${meta_port}`;
  const nodes = latest?.cluster?.nodes ?? [];
  const found = nodes.find((node) => node.identifier === Number(id));
  if (!found) return String(id);
  return nodes.some((node) => node !== found && addressOf(node) === addressOf(found)) ? `${addressOf(found)} #${id}` : addressOf(found);
}

// Messages name nodes and groups by identifier. Identifiers in commands stay as they are.
const withGroupNames = (text) => text.replace(/\b(data(?: group)?) (\d+)\b/g, (whole, word, id) => (nameOf(id) === id ? whole : `${word} of ${nameOf(id)}`));
const withNames = (text) => withGroupNames(text).replace(/\bnode (\d+)\b/g, (_, id) => `node ${nameOf(id)}`);

const sentence = (text) => `${text[0].toUpperCase()}${text.slice(1)}.`;
const hint = (text) => h("p", { class: "hint" }, text);

const sum = (node, name, chosen = () => true) => (node?.samples ?? []).filter((sample) => sample.name === name && chosen(sample.labels)).reduce((all, sample) => all + (sample.counts.length ? sample.counts.reduce((a, b) => a + b, 0) : sample.value), 0);

function draw(place, now, previous) {
  const { cluster, nodes, members } = now;
  const seconds = previous ? (now.at - previous.at) / 1000 : 0;
  const rate = (id, count) => (previous?.nodes[id] && nodes[id] && seconds ? Math.max(0, (count(nodes[id]) - count(previous.nodes[id])) / seconds) : null);
  const calls = (node) => sum(node, "call_seconds", ({ service }) => service === "ClientExtension");
  const alive = cluster.nodes.filter((node) => node.alive).length;
  const isLed = (group) => group.leader in nodes;
  // The status lacks a group if none of its members responds.
  const silentGroups = Object.keys(members).filter((name) => !cluster.groups.some((group) => group.group === name));
  const groups = [...cluster.groups, ...silentGroups.map((name) => ({ group: name, leader: null, members: [] }))];
  const member = (group, id) => {
    const found = group.members.find(({ node }) => node === id);
    const note = !(id in nodes) ? " down" : found?.applied < group.commit ? ` ${number(group.commit - found.applied)} behind` : "";
    return h("span", { class: `member ${id in nodes ? found?.role ?? "" : "down"}` }, nameOf(id), note);
  };
  const replica = (id) => h("span", { class: `member ${id in nodes ? "" : "down"}` }, nameOf(id), id in nodes ? "" : " down");
  const replicasOf = (header) => (members[`data ${header}`] ?? []).map(replica);
  const isMoving = cluster.slots_to_move > 0 || cluster.moves.length > 0;
  const tile = (name, value, note = "") => h("div", { class: "card tile" }, h("small", {}, name), h("b", {}, value), h("span", {}, note));
  const total = (count) => { const rates = Object.keys(nodes).map((id) => rate(id, count)); return rates.some((each) => each !== null) ? rates.reduce((a, b) => a + (b ?? 0), 0) : null; };
  const databases = Object.entries(cluster.databases).sort(([, a], [, b]) => sizeOf(b) - sizeOf(a));
  replaceKeepingSelection(place, h("div", {},
    h("h1", {}, cluster.cluster_name === "default" ? "Cluster" : cluster.cluster_name),
    problemList(cluster, cluster.change ? "No problems. A change is under way: keep all nodes running." : undefined),
    h("div", { class: "tiles" },
      tile("Nodes", `${alive} of ${cluster.nodes.length}`, alive === cluster.nodes.length ? "all respond" : "respond"),
      tile("Groups", `${groups.filter(isLed).length} of ${groups.length}`, "have a leader"),
      tile("Requests", total(calls) === null ? "…" : `${number(Math.round(total(calls)))}/s`, "from clients"),
      tile("Rebalancing", isMoving ? "running" : cluster.change ? "pending" : "none", withNames(cluster.change ?? "no data is moving"))),
    cluster.change?.includes("slot") ? hint("A slot is a small share of the cluster's data. Slots move between groups until the nodes are even.") : null,
    h("h2", {}, "Nodes"),
    cluster.zone_verdict ? h("p", { class: "hint zones" }, sentence(cluster.zone_verdict), " A zone is whatever fails together, such as a machine or a room.") : null,
    h("div", { class: "nodes" }, cluster.nodes.map((node) => nodeCard(node, nodes[node.identifier], cluster, rate, calls))),
    databases.length ? h("h2", {}, databases.length > DATABASES_SHOWN ? `The largest of ${number(databases.length)} databases` : "Databases") : null,
    databases.length ? hint("A region is the part of a database that one data group stores. Each member of that group has a replica of it.") : null,
    databases.length ? databaseTable(databases.slice(0, DATABASES_SHOWN), replicasOf) : null,
    cluster.moves.length ? h("h2", {}, "Moving data") : null,
    cluster.moves.length ? moveTable(cluster.moves) : null,
    cluster.replica_copies.length ? h("h2", {}, "Copying data") : null,
    cluster.replica_copies.length ? hint("A node copies data from another replica after a long absence, when it joins a group, or to replace a damaged file.") : null,
    cluster.replica_copies.length ? copyTable(cluster.replica_copies) : null,
    h("h2", {}, "Groups"),
    hint("A group works while most of its members respond. The meta group stores nodes, databases and users. Each data group is named after one node."),
    listing(["Group", "Leader", { number: "Log entries" }, "Members"], groups.map((group) => [
      withGroupNames(group.group),
      isLed(group) ? nameOf(group.leader) : h("b", { class: "problem" }, "none"),
      group.commit === undefined ? "–" : number(group.commit),
      members[group.group].map((id) => member(group, id)),
    ]), "groups")));
}

const missingRoom = ({ node, missing_bytes }) => (missing_bytes ? h("b", { class: "problem" }, ` ${nameOf(node)} lacks ${bytes(missing_bytes)} of free space`) : "");

function copyTable(copies) {
  const progress = (copy) => [h("progress", { max: copy.total_bytes || 1, value: copy.copied_bytes }), ` ${bytes(copy.copied_bytes)} of ${bytes(copy.total_bytes)}`, missingRoom(copy)];
  return listing(["Node", "Group", "State", "Copied"], copies.map((copy) => [nameOf(copy.node), `data of ${nameOf(copy.header)}`, copy.state, progress(copy)]), "copies");
}

function moveTable(moves) {
  const progress = (move) => {
    if (move.state === "copying" && !move.copies.length) return "the source prepares its files";
    const [copied, all] = ["copied_bytes", "total_bytes"].map((name) => move.copies.reduce((a, copy) => a + copy[name], 0));
    return [h("progress", { max: all || 1, value: copied }), ` ${bytes(copied)}`, ...move.copies.map(missingRoom)];
  };
  const rows = moves.map((move) => [`data of ${nameOf(move.source)}`, `data of ${nameOf(move.target)}`, MOVE_STATES[move.state] ?? move.state, progress(move)]);
  return listing(["From group", "To group", "State", "Copied"], rows, "moves");
}

// Refused writes are not among the problems of the API, because they must fail no check. People should see them there.
function refusedWrites(ageS) {
  if (ageS === null) return [];
  const message = `a node refused a write ${duration(ageS)} ago, so a writer may be losing data. The page Admin lists who and why.`;
  return [{ kind: "SHOW REFUSED WRITES", severity: "warning", message }];
}

export function problemList(cluster, ifNone = "Everything is in order.") {
  const problems = [...cluster.problems, ...refusedWrites(cluster.refused_write_age_s)];
  if (!problems.length) return h("p", { class: "card fine" }, ifNone);
  const row = ({ kind, severity, message }) => h("li", { class: `card ${severity}` }, h("b", {}, severity), h("span", {}, withGroupNames(message)), h("code", {}, kind));
  return h("ul", { class: "problems", role: "alert" }, problems.map(row));
}

const sizeOf = (database) => Object.values(database.region_bytes).reduce((a, b) => a + b, 0);

function databaseTable(databases, replicasOf) {
  const rows = databases.map(([path, each]) => [
    path,
    bytes(sizeOf(each)),
    each.moving_bytes ? bytes(each.moving_bytes) : "–",
    Object.entries(each.region_bytes).map(([header, size]) => h("div", { class: "region" }, `${bytes(size)} on `, replicasOf(header))),
  ]);
  return listing(["Database", { number: "Size" }, { number: "Still to move" }, "Regions and their replicas"], rows, "databases");
}

function nodeCard(node, own, cluster, rate, calls) {
  const fact = (name, value) => h("div", {}, h("dt", {}, name), h("dd", {}, value));
  const leads = cluster.groups.filter((group) => group.leader === node.identifier).length;
  const head = h("header", {}, h("i", { class: `lamp ${node.alive ? "good" : "bad"}` }), h("b", {}, nameOf(node.identifier)), h("small", {}, NODE_STATES[node.state] ?? node.state));
  const identity = [fact("Zone", node.zone), fact("Identifier", String(node.identifier))];
  if (!own) return h("div", { class: "card node-card down" }, head, h("p", {}, node.silent_s === null ? "Does not respond." : `Has not responded for ${Math.round(node.silent_s)} s.`), h("dl", {}, identity));
  const id = node.identifier;
  const busy = rate(id, (each) => sum(each, "process_cpu_seconds_total"));
  const sync = own.samples.find((sample) => sample.name === "log_sync_seconds");
  const syncs = sync ? sync.counts.reduce((a, b) => a + b, 0) : 0;
  return h("div", { class: "card node-card" }, head, h("dl", {},
    identity,
    fact("Client port", node.client_port),
    fact("Leads", `${leads} ${leads === 1 ? "group" : "groups"}`),
    fact("Data", `${bytes(node.data_bytes)} (${Math.round(node.share * 100)} %)`),
    fact("Requests", rate(id, calls) === null ? "…" : `${number(Math.round(rate(id, calls)))}/s`),
    fact("CPU", busy === null ? "…" : `${Math.round(busy * 100)} %`),
    fact("Memory", bytes(sum(own, "process_resident_memory_bytes"))),
    fact("Log sync", syncs ? `${number(Number(((sync.value / syncs) * 1000).toPrecision(2)))} ms` : "–"),
    fact("Free disk", bytes(own.disk_free_bytes)),
    fact("Version", own.version)));
}
