// Calls a cluster with Apache Thrift for C++. docs/thrift.md explains the commands and the environment variables.

#include <openssl/hmac.h>
#include <openssl/rand.h>
#include <thrift/protocol/TBinaryProtocol.h>
#include <thrift/transport/TBufferTransports.h>
#include <thrift/transport/TSSLSocket.h>

#include <bit>
#include <csignal>
#include <format>
#include <print>
#include <random>

#include "MetaExtension.h"
#include "TSDataService.h"
#include "TSIService.h"
#include "TSMetaService.h"

using namespace apache::thrift::protocol;
using namespace apache::thrift::transport;
using namespace iotdb::cluster::extension;
using namespace iotdb::cluster::rpc;
using namespace iotdb::service::rpc;
using std::string;

const string USAGE = R"(usage: example sql HOST CLIENT_PORT
       example series HOST META_PORT
       example remove HOST META_PORT NODE_IP NODE_META_PORT)";

const string DEVICE = "root.example.cpp";
const std::map<int64_t, string> ROWS = {{1700000000000, "21.5"}, {1700000001000, "-3.25"}, {1700000002000, "0.125"}};
const int PAGE_ROWS = 1000;
const int TYPE_DOUBLE = 4;
const int AGREE = -1;
const int ASK_AGAIN = -10;
const std::map<int64_t, string> REFUSALS = {{-3, "the cluster has no such node"}, {-9, "too few nodes would remain"}};

string env(const char* name, const char* otherwise = "") {
  const char* value = std::getenv(name);
  return value ? value : otherwise;
}

// Reads big-endian values from the bytes of a binary field.
struct Bytes {
  const string& data;
  size_t at = 0;

  bool has_more() const { return at < data.size(); }
  string take(size_t length) {
    at += length;
    return data.substr(at - length, length);
  }
  int64_t integer(size_t length) {
    uint64_t value = 0;
    for (unsigned char byte : take(length)) value = value << 8 | byte;
    return value;
  }
  int32_t i32() { return integer(4); }
  int64_t i64() { return integer(8); }
  double f64() { return std::bit_cast<double>(i64()); }
};

// The connection closes when its last user is destroyed.
std::shared_ptr<TProtocol> connect(const string& host, int port) {
  std::shared_ptr<TSocket> socket;
  if (env("IOTDB_CA_FILE").empty()) {
    socket = std::make_shared<TSocket>(host, port);
  } else {
    static TSSLSocketFactory factory;  // It must outlive its sockets.
    factory.authenticate(true);
    factory.loadTrustedCertificates(env("IOTDB_CA_FILE").c_str());
    if (!env("IOTDB_CERT_FILE").empty()) {
      if (env("IOTDB_KEY_FILE").empty()) throw std::runtime_error("IOTDB_CERT_FILE needs IOTDB_KEY_FILE");
      factory.loadCertificate(env("IOTDB_CERT_FILE").c_str());
      factory.loadPrivateKey(env("IOTDB_KEY_FILE").c_str());
    }
    socket = factory.createSocket(host, port);
  }
  socket->setRecvTimeout(30000);
  auto transport = std::make_shared<TFramedTransport>(socket);
  transport->open();
  return std::make_shared<TBinaryProtocol>(transport);
}

string hex(const string& bytes) {
  string text;
  for (unsigned char byte : bytes) text += std::format("{:02x}", byte);
  return text;
}

// Connects to a meta or data port, and proves that we know the cluster's secret.
std::shared_ptr<TProtocol> connect_with_secret(const string& host, int port) {
  auto connection = connect(host, port);
  if (string secret = env("IOTDB_CLUSTER_SECRET"); !secret.empty()) {
    MetaExtensionClient greeter(connection);  // Both ports have the same hello and prove.
    unsigned char nonce[32], proof[32];
    if (RAND_bytes(nonce, sizeof nonce) != 1) throw std::runtime_error("OpenSSL has no random bytes");
    HelloRequest ours;
    ours.nonce.assign(nonce, nonce + sizeof nonce);
    HelloAnswer theirs;
    greeter.hello(theirs, ours);
    string message = std::format("caller{0}{1}{0}{2}{0}", '\0', hex(ours.nonce), hex(theirs.nonce));
    auto signed_bytes = reinterpret_cast<const unsigned char*>(message.data());
    HMAC(EVP_sha256(), secret.data(), secret.size(), signed_bytes, message.size(), proof, nullptr);
    greeter.prove(string(proof, proof + sizeof proof));
  }
  return connection;
}

void check(const TSStatus& status) {
  const TSStatusType& type = status.statusType;
  if (type.code != 200) throw std::runtime_error(std::format("{}: {}", type.code, type.message));
}

// A single column has a value in every row. With more columns, bitmapList says which rows have one.
void print(const TSQueryDataSet& page) {
  Bytes times{page.time}, values{page.valueList.at(0)};
  while (times.has_more()) std::println("{} {}", times.i64(), values.f64());
}

// Writes rows through the client port, and reads them back.
void sql(const string& host, int port) {
  TSIServiceClient client(connect(host, port));
  // An optional field is sent only if its setter was called.
  TSOpenSessionReq login;
  login.__set_username("root");
  login.__set_password(env("IOTDB_PASSWORD", "root"));
  TSOpenSessionResp opened;
  client.openSession(opened, login);
  check(opened.status);

  TSStatus status;
  for (const auto& [time, value] : ROWS) {
    TSInsertReq row;
    row.sessionId = opened.sessionId;
    row.deviceId = DEVICE;
    row.timestamp = time;
    row.measurements = {"temperature"};
    row.values = {value};
    client.insert(status, row);
    check(status);
  }

  TSExecuteStatementReq query;
  query.sessionId = opened.sessionId;
  query.statement = "SELECT temperature FROM " + DEVICE;
  query.statementId = client.requestStatementId(opened.sessionId);
  query.__set_fetchSize(PAGE_ROWS);
  TSExecuteStatementResp first;
  client.executeQueryStatement(first, query);
  check(first.status);
  print(first.queryDataSet);

  TSFetchResultsReq fetch;
  fetch.sessionId = opened.sessionId;
  fetch.queryId = first.queryId;
  fetch.fetchSize = PAGE_ROWS;
  fetch.isAlign = true;
  while (true) {
    TSFetchResultsResp more;
    client.fetchResults(more, fetch);
    check(more.status);
    if (!more.hasResultSet) break;
    print(more.queryDataSet);
  }

  TSCloseSessionReq logout;
  logout.sessionId = opened.sessionId;
  client.closeSession(status, logout);
  check(status);
}

// The nodes in a partition table. Each is the header of one data group.
std::vector<Node> headers(Bytes table) {
  table.i32();  // the number of slots
  std::vector<Node> nodes(table.i32());
  for (Node& node : nodes) {
    node.ip = table.take(table.i32());
    node.metaPort = table.i32();
    node.nodeIdentifier = table.i32();
    node.dataPort = table.i32();
    table.take(4 * table.i32());  // the node's slots
  }
  return nodes;
}

// Reads the same points through TSDataService, from the data group that has them.
void series(const string& host, int port) {
  TSMetaServiceClient meta(connect_with_secret(host, port));
  SingleSeriesQueryRequest request;
  request.queryId = std::random_device()();
  request.dataTypeOrdinal = TYPE_DOUBLE;
  meta.checkAlive(request.requester);
  // Adding a member changes nothing, and returns the partition table.
  AddNodeResponse added;
  meta.addNode(added, request.requester);
  if (added.respNum != AGREE) throw std::runtime_error("the node is not in a cluster yet");

  for (const Node& header : headers({added.partitionTableBytes})) {
    TSDataServiceClient data(connect_with_secret(header.ip, header.dataPort));
    std::vector<string> paths;
    data.getAllPaths(paths, header, "root.*.cpp.temperature");
    for (const string& path : paths) {
      request.path = path;
      request.header = header;
      int64_t reader = data.querySingleSeries(request);
      string batch;
      do {
        data.fetchSingleSeries(batch, header, reader);
        // The pairs follow their count and their type.
        for (Bytes pairs{batch, 5}; pairs.has_more();) {
          int64_t time = pairs.i64();
          std::println("{} {}", time, pairs.f64());
        }
      } while (!batch.empty());
    }
    data.endQuery(header, request.requester, request.queryId);
  }
}

// Removes a node. Its address is enough to name it.
void remove(const string& host, int port, const string& ip, int meta_port) {
  TSMetaServiceClient meta(connect_with_secret(host, port));
  Node node;
  node.ip = ip;
  node.metaPort = meta_port;
  int64_t result = ASK_AGAIN;
  while (result == ASK_AGAIN) result = meta.removeNode(node);
  if (result != AGREE) throw std::runtime_error("not removed: " + REFUSALS.at(result));
  std::println("{}:{} is leaving", ip, meta_port);
}

int main(int count, char** values) try {
  std::signal(SIGPIPE, SIG_IGN);  // OpenSSL would raise it on a closed connection.
  std::vector<string> args(values + 1, values + count);
  if (args.size() == 3 && args[0] == "sql") {
    sql(args[1], std::stoi(args[2]));
  } else if (args.size() == 3 && args[0] == "series") {
    series(args[1], std::stoi(args[2]));
  } else if (args.size() == 5 && args[0] == "remove") {
    remove(args[1], std::stoi(args[2]), args[3], std::stoi(args[4]));
  } else {
    throw std::runtime_error(USAGE);
  }
} catch (const std::exception& error) {
  std::println(stderr, "{}", error.what());
  return 1;
}
