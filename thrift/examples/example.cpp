// Uses client.hpp. docs/thrift.md explains the commands and the environment variables.

#include <csignal>
#include <print>
#include <ranges>

#include "client.hpp"

using namespace timeseries;

const string USAGE = R"(usage: example sql HOSTS CLIENT_PORT [ROUNDS]
       example query|execute HOSTS CLIENT_PORT STATEMENT
       example status HOSTS META_PORT
       example wait-for|remove HOSTS META_PORT NODE_IP NODE_META_PORT)";

const string DEVICE = "root.example.cpp";
constexpr int64_t START_MS = 1'700'000'000'000;

string text_of(std::monostate) { return "null"; }
string text_of(const auto& value) { return std::format("{}", value); }

void show(const Result& result) {
  auto text = [](const Cell& cell) { return std::visit([](const auto& value) { return text_of(value); }, cell); };
  for (const auto& row : result.rows) {
    std::println("{}", row | std::views::transform(text) | std::views::join_with('\t') | std::ranges::to<string>());
  }
  std::fflush(stdout);
}

void write_and_read(Client& client, int64_t now) {
  client.insert(DEVICE, {now, now + 1}, {
      {"running", vector{true, false}},
      {"strokes", vector<int32_t>{7, -8}},
      {"energy", vector<int64_t>{(1LL << 53) + 1, -1}},
      {"pressure", vector{1.5f, -0.25f}},
      {"temperature", vector{21.5, -3.125}},
      {"note", vector<string>{"21.5 °C", ""}},
  });
  // A tablet has no nulls, so a row with fewer values needs a tablet of its own.
  client.insert(DEVICE, {now + 2}, {{"temperature", vector{22.0}}});
  string names = "running, strokes, energy, pressure, temperature, note";
  show(client.query(std::format("SELECT {} FROM {} WHERE time >= {} AND time <= {}", names, DEVICE, now, now + 2)));
}

int main(int count, char** values) try {
  std::signal(SIGPIPE, SIG_IGN);  // OpenSSL would raise it on a closed connection.
  thrift::GlobalOutput.setOutputFunction([](const char*) {});  // The exceptions have the same messages.
  vector<string> args(values + 1, values + count);
  if (args.size() < 3) throw std::runtime_error(USAGE);
  vector<Address> addresses;
  for (auto host : args[1] | std::views::split(',')) addresses.push_back({string(std::from_range, host), std::stoi(args[2])});
  Client client(addresses, "root", env("IOTDB_PASSWORD", "root"));
  Admin cluster(addresses);

  if (args[0] == "sql") {
    int rounds = args.size() > 3 ? std::stoi(args[3]) : 1;
    for (int64_t second = 0; second < rounds; second++) write_and_read(client, START_MS + 1000 * second);
  } else if (args[0] == "query" && args.size() == 4) {
    show(client.query(args[3]));
  } else if (args[0] == "execute" && args.size() == 4) {
    client.execute(args[3]);
  } else if (args[0] == "status") {
    admin::ClusterStatus status = cluster.status();
    for (const auto& member : status.nodes) std::println("{}:{} {}", member.node.ip, member.node.metaPort, admin::to_string(member.state));
    for (const auto& problem : status.problems) std::println("{}: {}", problem.name, problem.advice);
  } else if (args[0] == "wait-for" && args.size() == 5) {
    cluster.wait_until_joined({args[3], std::stoi(args[4])});
    std::println("{}:{} has joined", args[3], args[4]);
  } else if (args[0] == "remove" && args.size() == 5) {
    cluster.remove_node({args[3], std::stoi(args[4])});
    std::println("{}:{} is removed", args[3], args[4]);
  } else {
    throw std::runtime_error(USAGE);
  }
} catch (const std::exception& error) {
  std::println(stderr, "{}", error.what());
  return 1;
}
