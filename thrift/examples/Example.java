// Calls a cluster with Apache Thrift for Java. docs/thrift.md explains the commands and the environment variables.

import static java.nio.charset.StandardCharsets.UTF_8;

import module java.base;
import java.security.cert.Certificate;
import org.apache.iotdb.cluster.extension.thrift.HelloRequest;
import org.apache.iotdb.cluster.extension.thrift.MetaExtension;
import org.apache.iotdb.cluster.rpc.thrift.*;
import org.apache.iotdb.service.rpc.thrift.*;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TBinaryProtocol;
import org.apache.thrift.transport.TSocket;
import org.apache.thrift.transport.TTransport;
import org.apache.thrift.transport.layered.TFramedTransport;

public class Example {
  static final String USAGE = """
      usage: Example sql HOST CLIENT_PORT
             Example series HOST META_PORT
             Example remove HOST META_PORT NODE_IP NODE_META_PORT""";

  static final String DEVICE = "root.example.java";
  static final Map<Long, String> ROWS = Map.of(1700000000000L, "21.5", 1700000001000L, "-3.25", 1700000002000L, "0.125");
  static final int PAGE_ROWS = 1000;
  static final int DOUBLE = 4;
  static final long AGREE = -1;
  static final long ASK_AGAIN = -10;
  static final Map<Long, String> REFUSALS = Map.of(-3L, "the cluster has no such node", -9L, "too few nodes would remain");

  static String env(String name) {
    return System.getenv().getOrDefault(name, "");
  }

  static Certificate[] certificates(String file) throws Exception {
    var pem = new ByteArrayInputStream(Files.readAllBytes(Path.of(file)));
    return CertificateFactory.getInstance("X.509").generateCertificates(pem).toArray(new Certificate[0]);
  }

  /** Reads the PEM files into a key store in memory. */
  static SSLContext tlsContext() throws Exception {
    var store = KeyStore.getInstance("PKCS12");
    store.load(null, null);
    for (Certificate authority : certificates(env("IOTDB_CA_FILE"))) {
      store.setCertificateEntry("authority " + store.size(), authority);
    }
    var trust = TrustManagerFactory.getInstance("PKIX");
    trust.init(store);
    if (!env("IOTDB_CERT_FILE").isEmpty()) {
      if (env("IOTDB_KEY_FILE").isEmpty()) {
        throw new TException("IOTDB_CERT_FILE needs IOTDB_KEY_FILE");
      }
      Certificate[] chain = certificates(env("IOTDB_CERT_FILE"));
      String base64 = Files.readString(Path.of(env("IOTDB_KEY_FILE"))).replaceAll("-----.*-----", "");
      var encoded = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(base64));
      var key = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm()).generatePrivate(encoded);
      store.setKeyEntry("own", key, new char[0], chain);
    }
    var keys = KeyManagerFactory.getInstance("SunX509");
    keys.init(store, new char[0]);
    var context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
    return context;
  }

  static TTransport connect(String host, int port) throws Exception {
    TSocket socket;
    if (env("IOTDB_CA_FILE").isEmpty()) {
      socket = new TSocket(host, port);
      socket.open();
    } else {
      var secure = (SSLSocket) tlsContext().getSocketFactory().createSocket(host, port);
      // Without this, Java accepts the certificate of any host.
      SSLParameters parameters = secure.getSSLParameters();
      parameters.setEndpointIdentificationAlgorithm("HTTPS");
      secure.setSSLParameters(parameters);
      socket = new TSocket(secure);
    }
    socket.setTimeout(30_000);
    return new TFramedTransport(socket);
  }

  /** Connects to a meta or data port, and proves that we know the cluster's secret. */
  static TTransport connectWithSecret(String host, int port) throws Exception {
    TTransport transport = connect(host, port);
    String secret = env("IOTDB_CLUSTER_SECRET");
    if (!secret.isEmpty()) {
      // Both ports have the same hello and prove.
      var greeter = new MetaExtension.Client(new TBinaryProtocol(transport));
      byte[] ours = new byte[32];
      new SecureRandom().nextBytes(ours);
      byte[] theirs = greeter.hello(new HelloRequest().setNonce(ours)).getNonce();
      String message = "caller\0" + HexFormat.of().formatHex(ours) + "\0" + HexFormat.of().formatHex(theirs) + "\0";
      Mac hmac = Mac.getInstance("HmacSHA256");
      hmac.init(new SecretKeySpec(secret.getBytes(UTF_8), "HmacSHA256"));
      greeter.prove(ByteBuffer.wrap(hmac.doFinal(message.getBytes(UTF_8))));
    }
    return transport;
  }

  static void check(TSStatus status) throws TException {
    if (status.statusType.code != 200) throw new TException(status.statusType.code + ": " + status.statusType.message);
  }

  /** Writes rows through the client port, and reads them back. */
  static void sql(String host, int port) throws Exception {
    try (TTransport transport = connect(host, port)) {
      var client = new TSIService.Client(new TBinaryProtocol(transport));
      String password = System.getenv().getOrDefault("IOTDB_PASSWORD", "root");
      var opened = client.openSession(new TSOpenSessionReq().setUsername("root").setPassword(password));
      check(opened.status);
      long session = opened.sessionId;
      for (var row : ROWS.entrySet()) {
        check(client.insert(new TSInsertReq(session, DEVICE, List.of("temperature"), List.of(row.getValue()), row.getKey())));
      }

      String query = "SELECT temperature FROM " + DEVICE;
      var request = new TSExecuteStatementReq(session, query, client.requestStatementId(session));
      var first = client.executeQueryStatement(request.setFetchSize(PAGE_ROWS));
      check(first.status);
      TSQueryDataSet page = first.queryDataSet;
      while (page != null) {
        // A single column has a value in every row. With more columns, bitmapList says which rows have one.
        while (page.time.hasRemaining()) {
          IO.println(page.time.getLong() + " " + page.valueList.get(0).getDouble());
        }
        var more = client.fetchResults(new TSFetchResultsReq(session, query, PAGE_ROWS, first.queryId, true));
        check(more.status);
        page = more.hasResultSet ? more.queryDataSet : null;
      }
      check(client.closeSession(new TSCloseSessionReq(session)));
    }
  }

  /** The nodes in a partition table. Each is the header of one data group. */
  static List<Node> headers(ByteBuffer table) {
    var nodes = new ArrayList<Node>();
    table.getInt(); // the number of slots
    for (int count = table.getInt(); count > 0; count--) {
      byte[] ip = new byte[table.getInt()];
      table.get(ip);
      nodes.add(new Node(new String(ip, UTF_8), table.getInt(), table.getInt(), table.getInt()));
      int ownSlots = table.getInt();
      table.position(table.position() + 4 * ownSlots);
    }
    return nodes;
  }

  /** Reads the same points through TSDataService, from the data group that has them. */
  static void series(String host, int port) throws Exception {
    Node node;
    AddNodeResponse added;
    try (TTransport transport = connectWithSecret(host, port)) {
      var meta = new TSMetaService.Client(new TBinaryProtocol(transport));
      node = meta.checkAlive();
      // Adding a member changes nothing, and returns the partition table.
      added = meta.addNode(node);
    }
    if (added.respNum != AGREE) throw new TException("the node is not in a cluster yet: " + added.respNum);
    long queryId = new SecureRandom().nextLong();
    for (Node header : headers(added.partitionTableBytes)) {
      try (TTransport transport = connectWithSecret(header.ip, header.dataPort)) {
        var data = new TSDataService.Client(new TBinaryProtocol(transport));
        for (String path : data.getAllPaths(header, "root.*.java.temperature")) {
          long reader = data.querySingleSeries(new SingleSeriesQueryRequest(path, queryId, node, header, DOUBLE));
          for (ByteBuffer batch; (batch = data.fetchSingleSeries(header, reader)).hasRemaining(); ) {
            // The pairs follow their count and their type.
            batch.position(batch.position() + 5);
            while (batch.hasRemaining()) IO.println(batch.getLong() + " " + batch.getDouble());
          }
        }
        data.endQuery(header, node, queryId);
      }
    }
  }

  /** Removes a node. Its address is enough to name it. */
  static void remove(String host, int port, String ip, int metaPort) throws Exception {
    try (TTransport transport = connectWithSecret(host, port)) {
      var meta = new TSMetaService.Client(new TBinaryProtocol(transport));
      long result = ASK_AGAIN;
      while (result == ASK_AGAIN) result = meta.removeNode(new Node(ip, metaPort, 0, 0));
      if (result != AGREE) throw new TException("not removed: " + REFUSALS.get(result));
      IO.println(ip + ":" + metaPort + " is leaving");
    }
  }

  public static void main(String[] args) throws Exception {
    try {
      if (args.length == 3 && args[0].equals("sql")) {
        sql(args[1], Integer.parseInt(args[2]));
      } else if (args.length == 3 && args[0].equals("series")) {
        series(args[1], Integer.parseInt(args[2]));
      } else if (args.length == 5 && args[0].equals("remove")) {
        remove(args[1], Integer.parseInt(args[2]), args[3], Integer.parseInt(args[4]));
      } else {
        throw new TException(USAGE);
      }
    } catch (TException error) {
      System.err.println(error.getMessage());
      System.exit(1);
    }
  }
}
