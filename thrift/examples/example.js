// Calls a cluster with Apache Thrift for Node.js. docs/thrift.md explains the commands and the environment variables.
"use strict";

const crypto = require("node:crypto");
const fs = require("node:fs");
const thrift = require("thrift");

const MetaExtension = require("./MetaExtension");
const TSDataService = require("./TSDataService");
const TSIService = require("./TSIService");
const TSMetaService = require("./TSMetaService");

const USAGE = `usage: example.js sql HOST CLIENT_PORT
       example.js series HOST META_PORT
       example.js remove HOST META_PORT NODE_IP NODE_META_PORT`;

const DEVICE = "root.example.node";
const ROWS = [[1700000000000, "21.5"], [1700000001000, "-3.25"], [1700000002000, "0.125"]];
const PAGE_ROWS = 1000;
const DOUBLE = 4;
const AGREE = -1;
const ASK_AGAIN = -10;
const REFUSALS = { [-3]: "the cluster has no such node", [-9]: "too few nodes would remain" };

const env = process.env;

function fail(message) {
  console.error(message);
  process.exit(1);
}

function check({ statusType }) {
  if (statusType.code !== 200) fail(`${statusType.code}: ${statusType.message}`);
}

/** Opens a connection, which `using` closes. The clients of all services can send their calls over it. */
function connect(host, port) {
  const options = { transport: thrift.TFramedTransport, timeout: 30000 };
  const [ca, cert, key] = [env.IOTDB_CA_FILE, env.IOTDB_CERT_FILE, env.IOTDB_KEY_FILE].map(
    (file) => file && fs.readFileSync(file),
  );
  if (cert && !key) fail("IOTDB_CERT_FILE needs IOTDB_KEY_FILE");
  const connection = ca
    ? thrift.createSSLConnection(host, port, { ...options, ca, cert, key })
    : thrift.createConnection(host, port, options);
  // The library never rejects a call whose connection breaks. It only emits these events.
  connection.on("error", (error) => fail(error.message));
  connection.on("timeout", () => fail(`${host}:${port} does not respond`));
  connection.on("close", () => fail(`${host}:${port} has closed the connection`));
  connection[Symbol.dispose] = () => connection.removeAllListeners("close").end();
  return connection;
}

/** Connects to a meta or data port, and proves that we know the cluster's secret. */
async function connectWithSecret(host, port) {
  const connection = connect(host, port);
  if (env.IOTDB_CLUSTER_SECRET) {
    // Both ports have the same hello and prove.
    const greeter = thrift.createClient(MetaExtension, connection);
    const ours = crypto.randomBytes(32);
    const theirs = (await greeter.hello({ nonce: ours })).nonce;
    const message = `caller\0${ours.toString("hex")}\0${theirs.toString("hex")}\0`;
    await greeter.prove(crypto.createHmac("sha256", env.IOTDB_CLUSTER_SECRET).update(message).digest());
  }
  return connection;
}

/** Writes rows through the client port, and reads them back. */
async function sql(host, port) {
  using connection = connect(host, port);
  const client = thrift.createClient(TSIService, connection);
  // The generated code leaves out the default of client_protocol.
  const login = { client_protocol: 0, username: "root", password: env.IOTDB_PASSWORD || "root" };
  // An i64 arrives as an object. Pass it on as it is: a Number has only 53 bits.
  const { status, sessionId } = await client.openSession(login);
  check(status);
  for (const [timestamp, value] of ROWS) {
    check(await client.insert({ sessionId, deviceId: DEVICE, measurements: ["temperature"], values: [value], timestamp }));
  }

  const query = { sessionId, statement: `SELECT temperature FROM ${DEVICE}`, fetchSize: PAGE_ROWS };
  const first = await client.executeQueryStatement({ ...query, statementId: await client.requestStatementId(sessionId) });
  check(first.status);
  let page = first.queryDataSet;
  while (page) {
    // A single column has a value in every row. With more columns, bitmapList says which rows have one.
    for (let at = 0; at < page.time.length; at += 8) {
      console.log(`${page.time.readBigInt64BE(at)} ${page.valueList[0].readDoubleBE(at)}`);
    }
    const more = await client.fetchResults({ ...query, queryId: first.queryId, isAlign: true });
    check(more.status);
    page = more.hasResultSet ? more.queryDataSet : null;
  }
  check(await client.closeSession({ sessionId }));
}

/** The nodes in a partition table. Each is the header of one data group. */
function* headers(table) {
  let at = 4; // after the number of slots
  const take = (length) => table.subarray(at, (at += length));
  const i32 = () => take(4).readInt32BE();
  for (let count = i32(); count > 0; count--) {
    yield { ip: take(i32()).toString(), metaPort: i32(), nodeIdentifier: i32(), dataPort: i32() };
    take(4 * i32()); // the node's slots
  }
}

/** Reads the same points through TSDataService, from the data group that has them. */
async function series(host, port) {
  using connection = await connectWithSecret(host, port);
  const meta = thrift.createClient(TSMetaService, connection);
  const requester = await meta.checkAlive();
  // Adding a member changes nothing, and returns the partition table.
  const added = await meta.addNode(requester);
  if (added.respNum !== AGREE) fail(`the node is not in a cluster yet: ${added.respNum}`);
  const queryId = crypto.randomInt(2 ** 47);
  for (const header of headers(added.partitionTableBytes)) {
    using dataConnection = await connectWithSecret(header.ip, header.dataPort);
    const data = thrift.createClient(TSDataService, dataConnection);
    for (const path of await data.getAllPaths(header, "root.*.node.temperature")) {
      const reader = await data.querySingleSeries({ path, queryId, requester, header, dataTypeOrdinal: DOUBLE });
      for (let batch; (batch = await data.fetchSingleSeries(header, reader)).length > 0; ) {
        // The pairs follow their count and their type.
        for (let at = 5; at < batch.length; at += 16) {
          console.log(`${batch.readBigInt64BE(at)} ${batch.readDoubleBE(at + 8)}`);
        }
      }
    }
    await data.endQuery(header, requester, queryId);
  }
}

/** Removes a node. Its address is enough to name it. */
async function remove(host, port, ip, metaPort) {
  using connection = await connectWithSecret(host, port);
  const meta = thrift.createClient(TSMetaService, connection);
  let result = ASK_AGAIN;
  while (result === ASK_AGAIN) {
    result = Number(await meta.removeNode({ ip, metaPort, nodeIdentifier: 0, dataPort: 0 }));
  }
  if (result !== AGREE) fail(`not removed: ${REFUSALS[result]}`);
  console.log(`${ip}:${metaPort} is leaving`);
}

async function main(command, host, port, ip, metaPort) {
  if (command === "sql" && port) {
    await sql(host, port);
  } else if (command === "series" && port) {
    await series(host, port);
  } else if (command === "remove" && metaPort) {
    await remove(host, port, ip, Number(metaPort));
  } else {
    fail(USAGE);
  }
}

main(...process.argv.slice(2)).catch((error) => fail(error.message));
