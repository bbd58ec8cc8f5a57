import module java.base;

/** Uses Client.java. docs/thrift.md explains the commands and the environment variables. */
public class Example {
  static final String USAGE = """
      usage: Example sql HOSTS CLIENT_PORT [ROUNDS]
             Example query|execute HOSTS CLIENT_PORT STATEMENT
             Example status HOSTS META_PORT
             Example wait-for|remove HOSTS META_PORT NODE_IP NODE_META_PORT""";

  static final String DEVICE = "root.example.java";
  static final long START_MS = 1_700_000_000_000L;
  static final PrintStream OUT = new PrintStream(System.out, true, StandardCharsets.UTF_8);

  static void exit(String message) {
    System.err.println(message);
    System.exit(1);
  }

  static void show(Client.Result result) {
    for (List<Object> row : result.rows()) OUT.println(row.stream().map(String::valueOf).collect(Collectors.joining("\t")));
  }

  static void writeAndRead(Client client, long now) throws Exception {
    client.insert(DEVICE, List.of(now, now + 1), List.of(
        new Client.Column("running", Client.Type.BOOLEAN, List.of(true, false)),
        new Client.Column("strokes", Client.Type.INT32, List.of(7, -8)),
        new Client.Column("energy", Client.Type.INT64, List.of((1L << 53) + 1, -1L)),
        new Client.Column("pressure", Client.Type.FLOAT, List.of(1.5f, -0.25f)),
        new Client.Column("temperature", Client.Type.DOUBLE, List.of(21.5, -3.125)),
        new Client.Column("note", Client.Type.TEXT, List.of("21.5 °C", ""))));
    // A tablet has no nulls, so a row with fewer values needs a tablet of its own.
    client.insert(DEVICE, List.of(now + 2), List.of(new Client.Column("temperature", Client.Type.DOUBLE, List.of(22.0))));
    String names = "running, strokes, energy, pressure, temperature, note";
    show(client.query("SELECT " + names + " FROM " + DEVICE + " WHERE time >= " + now + " AND time <= " + (now + 2)));
  }

  static void main(String[] args) throws Exception {
    if (args.length < 3) exit(USAGE);
    int port = Integer.parseInt(args[2]);
    var addresses = Stream.of(args[1].split(",")).map(host -> InetSocketAddress.createUnresolved(host, port)).toList();
    String password = System.getenv().getOrDefault("IOTDB_PASSWORD", "root");
    try (var client = new Client(addresses, "root", password); var cluster = new Client.Admin(addresses)) {
      if (args[0].equals("sql")) {
        int rounds = args.length > 3 ? Integer.parseInt(args[3]) : 1;
        for (long second = 0; second < rounds; second++) writeAndRead(client, START_MS + 1000 * second);
      } else if (args[0].equals("query") && args.length == 4) {
        show(client.query(args[3]));
      } else if (args[0].equals("execute") && args.length == 4) {
        client.execute(args[3]);
      } else if (args[0].equals("status")) {
        var status = cluster.status();
        for (var member : status.nodes) OUT.println(member.node.ip + ":" + member.node.metaPort + " " + member.state);
        for (var problem : status.problems) OUT.println(problem.name + ": " + problem.advice);
      } else if (args[0].equals("wait-for") && args.length == 5) {
        cluster.waitUntilJoined(args[3], Integer.parseInt(args[4]));
        OUT.println(args[3] + ":" + args[4] + " has joined");
      } else if (args[0].equals("remove") && args.length == 5) {
        cluster.removeNode(args[3], Integer.parseInt(args[4]));
        OUT.println(args[3] + ":" + args[4] + " is removed");
      } else {
        exit(USAGE);
      }
    } catch (Client.ClusterException error) {
      exit(error.getMessage());
    }
  }
}
