// A client for a cluster, made with Apache Thrift. Copy this file into your program. docs/thrift.md explains it.
// A Client or an Admin has one connection, so await each of its calls before you make the next.
"use strict";

const crypto = require("node:crypto");
const fs = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const thrift = require("thrift");

const AdminService = require("./AdminService");
const TSIService = require("./TSIService");

const CALL_TIMEOUT_MS = 30_000;
const RETRY_MS = 120_000;
const CHANGE_TIMEOUT_MS = 3_600_000;
const PAUSE_MS = 500;
const PAGE_ROWS = 10_000;
/** Any number will do, because each query is read to its end, which closes it. */
const STATEMENT_ID = 1;

const SUCCESS = 200;
const OUTCOME_UNKNOWN = 701;
/** The status codes that say that nothing was done, and that another attempt may succeed. */
const NO_EFFECT = [201, 601, 700, 702, 704];
const AGREE = -1;
const ASK_AGAIN = -10;

/** The data types in the order of their numbers, each with its size and its name in the methods of Buffer. */
const TYPES = {
  BOOLEAN: [1, "UInt8"],
  INT32: [4, "Int32BE"],
  INT64: [8, "BigInt64BE"],
  FLOAT: [4, "FloatBE"],
  DOUBLE: [8, "DoubleBE"],
  TEXT: [],
};

/** A call has failed. `code` is the status code, or 0 if there is none. */
class ClusterError extends Error {
  constructor(message, code = 0) {
    super(message);
    this.code = code;
  }
}

function check({ statusType: { code, message } }) {
  if (code !== SUCCESS) throw new ClusterError(`${code}: ${message}`, code);
}

/** A connection to one of several nodes. After a failure, it moves on to the next node. */
class Failover {
  #connection = null;
  #reject = () => {};
  #failures = 0;
  #wasConnected = false;

  /** `addresses` are objects with a `host` and a `port`. */
  constructor(generatedService, addresses) {
    this.generatedService = generatedService;
    this.addresses = addresses;
  }

  [Symbol.dispose]() {
    this.#connection?.destroy();
    this.#connection = null;
  }

  nextNode() {
    this[Symbol.dispose]();
    this.#failures++;
  }

  #connect() {
    const { host, port } = this.addresses[this.#failures % this.addresses.length];
    const { IOTDB_CA_FILE, IOTDB_CERT_FILE, IOTDB_KEY_FILE } = process.env;
    const [ca, cert, key] = [IOTDB_CA_FILE, IOTDB_CERT_FILE, IOTDB_KEY_FILE].map((file) => file && fs.readFileSync(file));
    if (cert && !key) throw new ClusterError("IOTDB_CERT_FILE needs IOTDB_KEY_FILE");
    const options = { transport: thrift.TFramedTransport, timeout: CALL_TIMEOUT_MS };
    const connection = ca
      ? thrift.createSSLConnection(host, port, { ...options, ca, cert, key })
      : thrift.createConnection(host, port, options);
    // The library never rejects a call whose connection breaks. It only emits these events.
    const lose = (why) => {
      if (connection !== this.#connection) return;
      this[Symbol.dispose]();
      this.#reject(new ClusterError(`${host}:${port}: ${why}`, OUTCOME_UNKNOWN));
    };
    connection.on("error", (error) => lose(error.message));
    connection.on("timeout", () => lose("no response"));
    connection.on("close", () => lose("the connection was closed"));
    this.#connection = connection;
    this.service = thrift.createClient(this.generatedService, connection);
  }

  #unlessLost(call) {
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      call().then(resolve, reject);
    });
  }

  /** Makes a call until it succeeds. If it may have taken effect, it is made again only if it `isRepeatable`. */
  async retry(isRepeatable, call) {
    const deadline = performance.now() + RETRY_MS;
    for (;;) {
      let wasSent = false;
      try {
        if (!this.#connection) {
          this.#connect();
          await this.#unlessLost(() => this.greet());
        }
        wasSent = this.#wasConnected = true;
        return await this.#unlessLost(call);
      } catch (thrown) {
        const isRefusal = thrown instanceof thrift.Thrift.TApplicationException;
        const error = isRefusal ? new ClusterError(thrown.message, parseInt(thrown.message) || 0) : thrown;
        const isUnknown = error.code === OUTCOME_UNKNOWN;
        const isTransient = isUnknown || NO_EFFECT.includes(error.code);
        if (isTransient || !wasSent) this.nextNode();
        // If no node has ever responded, the addresses or the certificates are probably wrong.
        const isHopeless = isUnknown && !this.#wasConnected && this.#failures >= this.addresses.length;
        const isUnsafe = isUnknown && wasSent && !isRepeatable;
        if (!isTransient || isHopeless || isUnsafe || performance.now() > deadline) throw error;
      }
      await sleep(PAUSE_MS);
    }
  }
}

/** Writes and queries through client ports. Times and values of the type INT64 are BigInts. */
class Client extends Failover {
  #login;
  #sessionId;

  constructor(addresses, username, password) {
    super(TSIService, addresses);
    // The generated code leaves out the default of client_protocol.
    this.#login = { client_protocol: 0, username, password, configuration: { sql: "current" } };
  }

  async greet() {
    const opened = await this.service.openSession(this.#login);
    check(opened.status);
    // An i64 arrives as an object. Pass it on as it is: a Number has only 53 bits.
    this.#sessionId = opened.sessionId;
  }

  /** Writes a tablet. `columns` are objects with a `name`, a `type`, and `values` for all times. Writing it twice does no harm. */
  async insert(deviceId, times, columns) {
    const request = {
      deviceId,
      measurements: columns.map(({ name }) => name),
      types: columns.map(({ type }) => Object.keys(TYPES).indexOf(type)),
      values: Buffer.concat(columns.map(({ type, values }) => pack(type, values))),
      timestamps: pack("INT64", times),
      size: times.length,
    };
    await this.retry(true, async () => check((await this.service.insertBatch({ ...request, sessionId: this.#sessionId })).status));
  }

  /** Runs a query, and returns its `columns` and all its `rows`. After a failure, it starts again on another node. */
  query(statement) {
    return this.retry(true, () => this.#read(statement));
  }

  /** Runs a statement that is not a query. After OUTCOME_UNKNOWN, it may or may not have taken effect. */
  async execute(statement) {
    await this.retry(false, async () => {
      check((await this.service.executeStatement({ sessionId: this.#sessionId, statement, statementId: STATEMENT_ID })).status);
    });
  }

  async #read(statement) {
    const request = { sessionId: this.#sessionId, statement, statementId: STATEMENT_ID, fetchSize: PAGE_ROWS };
    const first = await this.service.executeQueryStatement(request);
    check(first.status);
    if (first.nonAlignQueryDataSet) throw new ClusterError("this client does not read the results of DISABLE ALIGN");
    const [labels, rows] = [first.columns, []];
    const hasTime = !first.ignoreTimeStamp;
    // A page has the values of a repeated column only once.
    const places = new Map([...new Set(labels)].map((label, place) => [label, place]));
    for (let page = first.queryDataSet; page; ) {
      const count = page.time.length / 8;
      const columns = labels.map((label, column) => {
        const place = places.get(label);
        return unpack(first.dataTypeList[column], page.valueList[place], page.bitmapList[place], count);
      });
      for (let row = 0; row < count; row++) {
        rows.push([...(hasTime ? [page.time.readBigInt64BE(8 * row)] : []), ...columns.map((cells) => cells[row])]);
      }
      const more = await this.service.fetchResults({ ...request, queryId: first.queryId, isAlign: true });
      check(more.status);
      page = more.hasResultSet ? more.queryDataSet : null;
    }
    return { columns: hasTime ? ["Time", ...labels] : labels, rows };
  }
}

function pack(type, values) {
  if (type === "TEXT") {
    return Buffer.concat(values.flatMap((text) => [pack("INT32", [Buffer.byteLength(text)]), Buffer.from(text)]));
  }
  const [size, name] = TYPES[type];
  const data = Buffer.alloc(size * values.length);
  values.forEach((value, row) => data[`write${name}`](value, size * row));
  return data;
}

/** Returns a column's value in each row of a page. A null has a 0 in the bitmap, and no bytes in `data`. */
function unpack(type, data, bitmap, count) {
  const [size, name] = TYPES[type];
  let at = 0;
  const take = (length) => data.subarray(at, (at += length));
  return Array.from({ length: count }, (_, row) => {
    if (!(bitmap[row >> 3] & (0x80 >> (row & 7)))) return null;
    if (type === "TEXT") return take(take(4).readInt32BE()).toString();
    const value = take(size)[`read${name}`]();
    return type === "BOOLEAN" ? value === 1 : value;
  });
}

/** Watches and changes a cluster through meta ports. */
class Admin extends Failover {
  constructor(addresses) {
    super(AdminService, addresses);
  }

  /** Proves that we know the cluster's secret, if the environment has one. */
  async greet() {
    const secret = process.env.IOTDB_CLUSTER_SECRET;
    if (!secret) return;
    const ours = crypto.randomBytes(32);
    const theirs = (await this.service.hello({ nonce: ours })).nonce;
    const message = `caller\0${ours.toString("hex")}\0${theirs.toString("hex")}\0`;
    await this.service.prove(crypto.createHmac("sha256", secret).update(message).digest());
  }

  /** Returns the ClusterStatus of admin.thrift. */
  status() {
    return this.retry(true, () => this.service.clusterStatus());
  }

  /** Waits until a new node with this meta port has all its data. */
  async waitUntilJoined(ip, metaPort) {
    await this.#waitFor((status) => status.changesComplete && nodesAt(status, ip, metaPort).length > 0);
  }

  /** Removes the node with this meta port, and waits until its machine can be switched off. */
  async removeNode(ip, metaPort) {
    const nodes = nodesAt(await this.#waitFor(() => true), ip, metaPort);
    if (nodes.length !== 1) throw new ClusterError(`the cluster has ${nodes.length} nodes at ${ip}:${metaPort}`);
    let result = ASK_AGAIN;
    await this.#waitFor(async (status) => {
      if (!status.nodes.some(({ node }) => node.nodeIdentifier === nodes[0].nodeIdentifier)) return status.changesComplete;
      // A refusal counts only now, because it is also the result if an earlier attempt has removed the node.
      if (result !== AGREE && result !== ASK_AGAIN) {
        throw new ClusterError(`removeNode has returned ${result}; with -9, too few nodes would remain`);
      }
      // The identifier makes this repeatable: the call never removes a later node with the same address.
      if (result === ASK_AGAIN) result = Number(await this.retry(true, () => this.service.removeNode(nodes[0])));
      return false;
    });
  }

  /** Returns the first status that a quorum has confirmed, and that meets the condition. */
  async #waitFor(condition) {
    for (const deadline = performance.now() + CHANGE_TIMEOUT_MS; performance.now() < deadline; await sleep(PAUSE_MS)) {
      const status = await this.status();
      if (!status.hasQuorum) this.nextNode();
      else if (await condition(status)) return status;
    }
    throw new ClusterError("the change is not complete yet; the problems in the cluster's status say why");
  }
}

function nodesAt(status, ip, metaPort) {
  return status.nodes.map(({ node }) => node).filter((node) => node.ip === ip && node.metaPort === metaPort);
}

module.exports = { Admin, Client, ClusterError, OUTCOME_UNKNOWN };
