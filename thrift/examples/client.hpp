// A client for a cluster, made with Apache Thrift. Copy this file into your program. docs/thrift.md explains it.
// A Client or an Admin has one connection, so give each thread its own. With TLS, your program must ignore SIGPIPE.
#pragma once

#include <openssl/hmac.h>
#include <openssl/rand.h>
#include <thrift/protocol/TBinaryProtocol.h>
#include <thrift/transport/TBufferTransports.h>
#include <thrift/transport/TSSLSocket.h>

#include <algorithm>
#include <array>
#include <bit>
#include <chrono>
#include <format>
#include <functional>
#include <optional>
#include <thread>
#include <utility>
#include <variant>

#include "AdminService.h"
#include "TSIService.h"

namespace timeseries {

namespace admin = iotdb::cluster::admin;
namespace rpc = iotdb::service::rpc;
namespace thrift = apache::thrift;
using iotdb::cluster::rpc::Node;
using std::string, std::vector;
using Clock = std::chrono::steady_clock;

constexpr int CALL_TIMEOUT_MS = 30'000;
constexpr std::chrono::minutes RETRY_TIME{2}, CHANGE_TIMEOUT{60};
constexpr std::chrono::milliseconds PAUSE{500};
constexpr int PAGE_ROWS = 10'000;

constexpr int SUCCESS = 200, OUTCOME_UNKNOWN = 701;
// The status codes that say that nothing was done, and that another attempt may succeed.
constexpr std::array NO_EFFECT{201, 601, 700, 702, 704};
constexpr int64_t AGREE = -1, ASK_AGAIN = -10;

struct Address {
  string host;
  int port;
};

// A column of a tablet. The alternatives are in the order of the numbers of the data types.
struct Column {
  string name;
  std::variant<vector<bool>, vector<int32_t>, vector<int64_t>, vector<float>, vector<double>, vector<string>> values;
};

// A value in a result. A null is a std::monostate.
using Cell = std::variant<std::monostate, bool, int32_t, int64_t, float, double, string>;

struct Result {
  vector<string> columns;
  vector<vector<Cell>> rows;
};

// A call has failed. `code` is the status code, or 0 if there is none.
struct ClusterError : std::runtime_error {
  explicit ClusterError(const string& message, int code = 0) : runtime_error(message), code(code) {}
  int code;
};

inline string env(const char* name, const char* otherwise = "") {
  const char* value = std::getenv(name);
  return value ? value : otherwise;
}

inline void check(const rpc::TSStatus& status) {
  const auto& type = status.statusType;
  if (type.code != SUCCESS) throw ClusterError(std::format("{}: {}", type.code, type.message), type.code);
}

// Appends values in their big-endian form.
template <class T>
void pack(string& data, const vector<T>& values) {
  for (const T& value : values) {
    if constexpr (std::is_same_v<T, string>) {
      pack(data, vector{static_cast<int32_t>(value.size())});
      data += value;
    } else {
      auto bytes = std::bit_cast<std::array<char, sizeof(T)>>(value);
      if constexpr (std::endian::native == std::endian::little) std::ranges::reverse(bytes);
      data.append_range(bytes);
    }
  }
}

// Reads big-endian values from the bytes of a binary field.
struct Unpacker {
  std::string_view rest;

  std::string_view take(size_t length) { return std::exchange(rest, rest.substr(length)).substr(0, length); }

  template <class T>
  T number() {
    std::array<char, sizeof(T)> bytes;
    std::ranges::copy(take(sizeof(T)), bytes.begin());
    if constexpr (std::endian::native == std::endian::little) std::ranges::reverse(bytes);
    return std::bit_cast<T>(bytes);
  }

  Cell cell(const string& type) {
    if (type == "BOOLEAN") return number<uint8_t>() == 1;
    if (type == "INT32") return number<int32_t>();
    if (type == "INT64") return number<int64_t>();
    if (type == "FLOAT") return number<float>();
    if (type == "DOUBLE") return number<double>();
    return string(take(number<int32_t>()));
  }
};

inline std::shared_ptr<thrift::protocol::TProtocol> connect(const Address& address) {
  std::shared_ptr<thrift::transport::TSocket> socket;
  if (env("IOTDB_CA_FILE").empty()) {
    socket = std::make_shared<thrift::transport::TSocket>(address.host, address.port);
  } else {
    // The factory must outlive its sockets.
    static const auto factory = [] {
      auto made = std::make_unique<thrift::transport::TSSLSocketFactory>();
      made->authenticate(true);
      made->loadTrustedCertificates(env("IOTDB_CA_FILE").c_str());
      if (!env("IOTDB_CERT_FILE").empty()) {
        if (env("IOTDB_KEY_FILE").empty()) throw ClusterError("IOTDB_CERT_FILE needs IOTDB_KEY_FILE");
        made->loadCertificate(env("IOTDB_CERT_FILE").c_str());
        made->loadPrivateKey(env("IOTDB_KEY_FILE").c_str());
      }
      return made;
    }();
    socket = factory->createSocket(address.host, address.port);
  }
  socket->setConnTimeout(CALL_TIMEOUT_MS);
  socket->setSendTimeout(CALL_TIMEOUT_MS);
  socket->setRecvTimeout(CALL_TIMEOUT_MS);
  auto transport = std::make_shared<thrift::transport::TFramedTransport>(socket);
  transport->open();
  return std::make_shared<thrift::protocol::TBinaryProtocol>(transport);
}

// A connection to one of several nodes. After a failure, it moves on to the next node.
template <class Service>
class Failover {
 public:
  explicit Failover(vector<Address> addresses) : addresses(std::move(addresses)) {}
  virtual ~Failover() = default;

 protected:
  std::optional<Service> service;

  virtual void greet() = 0;

  void next_node() {
    service.reset();
    failures++;
  }

  // Makes a call until it succeeds. If it may have taken effect, it is made again only if it `is_repeatable`.
  auto retry(bool is_repeatable, auto call) {
    for (auto deadline = Clock::now() + RETRY_TIME;; std::this_thread::sleep_for(PAUSE)) {
      bool was_sent = false;
      ClusterError error("");
      try {
        if (!service) {
          service.emplace(connect(addresses.at(failures % addresses.size())));
          greet();
        }
        was_sent = was_connected = true;
        return call();
      } catch (const thrift::TApplicationException& refusal) {
        error = ClusterError(refusal.what(), std::atoi(refusal.what()));
      } catch (const thrift::TException& lost) {
        error = ClusterError(lost.what(), OUTCOME_UNKNOWN);
      } catch (const ClusterError& refusal) {
        error = refusal;
      }
      bool is_unknown = error.code == OUTCOME_UNKNOWN;
      bool is_transient = is_unknown || std::ranges::contains(NO_EFFECT, error.code);
      if (is_transient || !was_sent) next_node();
      // If no node has ever responded, the addresses or the certificates are probably wrong.
      bool is_hopeless = is_unknown && !was_connected && failures >= addresses.size();
      bool is_unsafe = is_unknown && was_sent && !is_repeatable;
      if (!is_transient || is_hopeless || is_unsafe || Clock::now() > deadline) throw error;
    }
  }

 private:
  vector<Address> addresses;
  size_t failures = 0;
  bool was_connected = false;
};

// Writes and queries through client ports.
class Client : Failover<rpc::TSIServiceClient> {
 public:
  Client(vector<Address> addresses, const string& user, const string& password) : Failover(std::move(addresses)) {
    // An optional field is sent only if its setter was called.
    login.__set_username(user);
    login.__set_password(password);
    login.__set_configuration({{"sql", "current"}});
  }

  // Writes a tablet, in which each column has a value for each time. Writing it twice does no harm.
  void insert(const string& device, const vector<int64_t>& times, const vector<Column>& columns) {
    rpc::TSBatchInsertionReq request;
    request.deviceId = device;
    request.size = times.size();
    pack(request.timestamps, times);
    for (const Column& column : columns) {
      request.measurements.push_back(column.name);
      request.types.push_back(column.values.index());
      std::visit([&](const auto& values) { pack(request.values, values); }, column.values);
    }
    retry(true, [&] {
      rpc::TSExecuteBatchStatementResp response;
      request.sessionId = session;
      service->insertBatch(response, request);
      check(response.status);
    });
  }

  // Runs a query, and returns all its rows. After a failure, it starts again on another node.
  Result query(const string& statement) {
    return retry(true, [&] { return read(statement); });
  }

  // Runs a statement that is not a query. After OUTCOME_UNKNOWN, it may or may not have taken effect.
  void execute(const string& statement) {
    retry(false, [&] {
      rpc::TSExecuteStatementResp response;
      service->executeStatement(response, request_for(statement));
      check(response.status);
    });
  }

 private:
  rpc::TSOpenSessionReq login;
  int64_t session = 0;

  void greet() override {
    rpc::TSOpenSessionResp opened;
    service->openSession(opened, login);
    check(opened.status);
    session = opened.sessionId;
  }

  rpc::TSExecuteStatementReq request_for(const string& statement) const {
    rpc::TSExecuteStatementReq request;
    request.sessionId = session;
    request.statement = statement;
    request.statementId = 1;  // Any number will do, because each query is read to its end, which closes it.
    request.__set_fetchSize(PAGE_ROWS);
    return request;
  }

  Result read(const string& statement) {
    rpc::TSExecuteStatementResp first;
    service->executeQueryStatement(first, request_for(statement));
    check(first.status);
    if (first.__isset.nonAlignQueryDataSet) throw ClusterError("this client does not read the results of DISABLE ALIGN");
    Result result{first.columns, rows_of(first, first.queryDataSet)};
    if (!first.ignoreTimeStamp) result.columns.insert(result.columns.begin(), "Time");

    rpc::TSFetchResultsReq next;
    next.sessionId = session;
    next.statement = statement;
    next.fetchSize = PAGE_ROWS;
    next.queryId = first.queryId;
    next.isAlign = true;
    while (true) {
      rpc::TSFetchResultsResp more;
      service->fetchResults(more, next);
      check(more.status);
      if (!more.hasResultSet) return result;
      result.rows.append_range(rows_of(first, more.queryDataSet));
    }
  }

  static vector<vector<Cell>> rows_of(const rpc::TSExecuteStatementResp& first, const rpc::TSQueryDataSet& page) {
    vector<vector<Cell>> rows(page.time.size() / 8);
    if (Unpacker times{page.time}; !first.ignoreTimeStamp) {
      for (auto& row : rows) row.push_back(times.cell("INT64"));
    }
    // A page has the values of a repeated column only once.
    std::map<string, size_t> places;
    for (size_t column = 0; column < first.columns.size(); column++) {
      size_t place = places.try_emplace(first.columns[column], places.size()).first->second;
      Unpacker values{page.valueList.at(place)};
      for (size_t row = 0; row < rows.size(); row++) {
        // A null has a 0 in the bitmap, and no bytes among the values.
        bool is_present = page.bitmapList.at(place).at(row / 8) & (0x80 >> row % 8);
        rows[row].push_back(is_present ? values.cell(first.dataTypeList.at(column)) : Cell{});
      }
    }
    return rows;
  }
};

// Watches and changes a cluster through meta ports.
class Admin : Failover<admin::AdminServiceClient> {
 public:
  explicit Admin(vector<Address> addresses) : Failover(std::move(addresses)) {}

  admin::ClusterStatus status() {
    return retry(true, [&] {
      admin::ClusterStatus status;
      service->clusterStatus(status);
      return status;
    });
  }

  // Waits until a new node with this meta port has all its data.
  void wait_until_joined(const Address& address) {
    wait_for([&](const auto& status) { return status.changesComplete && !nodes_at(status, address).empty(); });
  }

  // Removes the node with this meta port, and waits until its machine can be switched off.
  void remove_node(const Address& address) {
    vector<Node> nodes = nodes_at(wait_for([](const auto&) { return true; }), address);
    if (nodes.size() != 1) {
      throw ClusterError(std::format("the cluster has {} nodes at {}:{}", nodes.size(), address.host, address.port));
    }
    int64_t result = ASK_AGAIN;
    wait_for([&](const admin::ClusterStatus& status) {
      if (!std::ranges::contains(nodes_at(status, address), nodes[0])) return status.changesComplete;
      // A refusal counts only now, because it is also the result if an earlier attempt has removed the node.
      if (result != AGREE && result != ASK_AGAIN) {
        throw ClusterError(std::format("removeNode has returned {}; with -9, too few nodes would remain", result));
      }
      // The identifier makes this repeatable: the call never removes a later node with the same address.
      if (result == ASK_AGAIN) result = retry(true, [&] { return service->removeNode(nodes[0]); });
      return false;
    });
  }

 private:
  // Proves that we know the cluster's secret, if the environment has one.
  void greet() override {
    string secret = env("IOTDB_CLUSTER_SECRET");
    if (secret.empty()) return;
    unsigned char nonce[32], proof[32];
    if (RAND_bytes(nonce, sizeof nonce) != 1) throw ClusterError("OpenSSL has no random bytes");
    admin::HelloRequest ours;
    ours.nonce.assign(nonce, nonce + sizeof nonce);
    admin::HelloAnswer theirs;
    service->hello(theirs, ours);
    string message = std::format("caller{0}{1}{0}{2}{0}", '\0', hex(ours.nonce), hex(theirs.nonce));
    auto signed_bytes = reinterpret_cast<const unsigned char*>(message.data());
    HMAC(EVP_sha256(), secret.data(), secret.size(), signed_bytes, message.size(), proof, nullptr);
    service->prove(string(proof, proof + sizeof proof));
  }

  // Returns the first status that a quorum has confirmed, and that meets the condition.
  admin::ClusterStatus wait_for(const std::function<bool(const admin::ClusterStatus&)>& condition) {
    for (auto deadline = Clock::now() + CHANGE_TIMEOUT; Clock::now() < deadline; std::this_thread::sleep_for(PAUSE)) {
      admin::ClusterStatus latest = status();
      if (!latest.hasQuorum) next_node();
      else if (condition(latest)) return latest;
    }
    throw ClusterError("the change is not complete yet; the problems in the cluster's status say why");
  }

  static vector<Node> nodes_at(const admin::ClusterStatus& status, const Address& address) {
    vector<Node> nodes;
    for (const auto& member : status.nodes) {
      if (member.node.ip == address.host && member.node.metaPort == address.port) nodes.push_back(member.node);
    }
    return nodes;
  }

  static string hex(const string& bytes) {
    string text;
    for (unsigned char byte : bytes) text += std::format("{:02x}", byte);
    return text;
  }
};

}  // namespace timeseries
