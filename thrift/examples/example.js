// Uses client.js. docs/thrift.md explains the commands and the environment variables.
"use strict";

const { NodeState } = require("./admin_types");
const { Admin, Client } = require("./client");

const USAGE = `usage: example.js sql HOSTS CLIENT_PORT [ROUNDS]
       example.js query|execute HOSTS CLIENT_PORT STATEMENT
       example.js status HOSTS META_PORT
       example.js wait-for|remove HOSTS META_PORT NODE_IP NODE_META_PORT`;

const DEVICE = "root.example.node";
const START_MS = 1_700_000_000_000n;

function show({ rows }) {
  for (const row of rows) console.log(row.map(String).join("\t"));
}

async function writeAndRead(client, now) {
  const columns = [
    { name: "running", type: "BOOLEAN", values: [true, false] },
    { name: "strokes", type: "INT32", values: [7, -8] },
    { name: "energy", type: "INT64", values: [2n ** 53n + 1n, -1n] },
    { name: "pressure", type: "FLOAT", values: [1.5, -0.25] },
    { name: "temperature", type: "DOUBLE", values: [21.5, -3.125] },
    { name: "note", type: "TEXT", values: ["21.5 °C", ""] },
  ];
  await client.insert(DEVICE, [now, now + 1n], columns);
  // A tablet has no nulls, so a row with fewer values needs a tablet of its own.
  await client.insert(DEVICE, [now + 2n], [{ name: "temperature", type: "DOUBLE", values: [22] }]);
  const names = columns.map(({ name }) => name).join(", ");
  show(await client.query(`SELECT ${names} FROM ${DEVICE} WHERE time >= ${now} AND time <= ${now + 2n}`));
}

async function main(command, hosts, port, ...args) {
  if (!port) throw new Error(USAGE);
  const addresses = hosts.split(",").map((host) => ({ host, port: Number(port) }));
  using client = new Client(addresses, "root", process.env.IOTDB_PASSWORD ?? "root");
  using cluster = new Admin(addresses);
  if (command === "sql") {
    for (let second = 0n; second < BigInt(args[0] ?? 1); second++) await writeAndRead(client, START_MS + 1000n * second);
  } else if (command === "query" && args.length === 1) {
    show(await client.query(args[0]));
  } else if (command === "execute" && args.length === 1) {
    await client.execute(args[0]);
  } else if (command === "status") {
    const { nodes, problems } = await cluster.status();
    const nameOf = (state) => Object.keys(NodeState).find((name) => NodeState[name] === state);
    for (const { node, state } of nodes) console.log(`${node.ip}:${node.metaPort} ${nameOf(state)}`);
    for (const { name, advice } of problems) console.log(`${name}: ${advice}`);
  } else if (command === "wait-for" && args.length === 2) {
    await cluster.waitUntilJoined(args[0], Number(args[1]));
    console.log(`${args[0]}:${args[1]} has joined`);
  } else if (command === "remove" && args.length === 2) {
    await cluster.removeNode(args[0], Number(args[1]));
    console.log(`${args[0]}:${args[1]} is removed`);
  } else {
    throw new Error(USAGE);
  }
}

main(...process.argv.slice(2)).catch((error) => {
  console.error(error.message);
  process.exitCode = 1;
});
