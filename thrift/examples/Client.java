import static java.nio.charset.StandardCharsets.UTF_8;

import module java.base;
import java.security.cert.Certificate;
import org.apache.iotdb.cluster.admin.thrift.AdminService;
import org.apache.iotdb.cluster.admin.thrift.ClusterStatus;
import org.apache.iotdb.cluster.admin.thrift.HelloRequest;
import org.apache.iotdb.cluster.rpc.thrift.Node;
import org.apache.iotdb.service.rpc.thrift.*;
import org.apache.thrift.TApplicationException;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TBinaryProtocol;
import org.apache.thrift.protocol.TProtocol;
import org.apache.thrift.transport.TSocket;
import org.apache.thrift.transport.layered.TFramedTransport;

/**
 * A client for a cluster, made with Apache Thrift. Copy this file into your program. docs/thrift.md explains it.
 *
 * <p>It writes and queries through client ports. A Client or an Admin has one connection, so give each thread its own.
 */
public class Client implements AutoCloseable {
  static final int CALL_TIMEOUT_MS = 30_000;
  static final Duration RETRY_TIME = Duration.ofMinutes(2);
  static final Duration CHANGE_TIMEOUT = Duration.ofHours(1);
  static final Duration PAUSE = Duration.ofMillis(500);
  static final int PAGE_ROWS = 10_000;
  /** Any number will do, because each query is read to its end, which closes it. */
  static final long STATEMENT_ID = 1;

  static final int SUCCESS = 200;
  public static final int OUTCOME_UNKNOWN = 701;
  /** The status codes that say that nothing was done, and that another attempt may succeed. */
  static final Set<Integer> NO_EFFECT = Set.of(201, 601, 700, 702, 704);
  static final long AGREE = -1;
  static final long ASK_AGAIN = -10;

  /** The data types, in the order of their numbers. */
  public enum Type { BOOLEAN, INT32, INT64, FLOAT, DOUBLE, TEXT }

  public record Column(String name, Type type, List<?> values) {}

  public record Result(List<String> columns, List<List<Object>> rows) {}

  /** A call has failed. {@code code} is the status code, or 0 if there is none. */
  public static class ClusterException extends Exception {
    public final int code;

    ClusterException(String message, int code) {
      super(message);
      this.code = code;
    }
  }

  private final Failover nodes;
  private TSIService.Client service;
  private long session;

  public Client(List<InetSocketAddress> addresses, String user, String password) {
    var login = new TSOpenSessionReq().setUsername(user).setPassword(password).setConfiguration(Map.of("sql", "current"));
    nodes = new Failover(addresses, connection -> {
      service = new TSIService.Client(connection);
      var opened = service.openSession(login);
      check(opened.status);
      session = opened.sessionId;
    });
  }

  @Override
  public void close() {
    nodes.close();
  }

  /** Writes a tablet, in which each column has a value for each time. Writing it twice does no harm. */
  public void insert(String device, List<Long> times, List<Column> columns) throws ClusterException, InterruptedException {
    var request = new TSBatchInsertionReq()
        .setDeviceId(device)
        .setMeasurements(columns.stream().map(Column::name).toList())
        .setTypes(columns.stream().map(column -> column.type.ordinal()).toList())
        .setValues(pack(columns))
        .setTimestamps(pack(List.of(new Column("Time", Type.INT64, times))))
        .setSize(times.size());
    nodes.retry(true, () -> check(service.insertBatch(request.setSessionId(session)).status));
  }

  /** Runs a query, and returns all its rows. After a failure, it starts again on another node. */
  public Result query(String statement) throws ClusterException, InterruptedException {
    return nodes.retry(true, () -> read(statement));
  }

  /** Runs a statement that is not a query. After OUTCOME_UNKNOWN, it may or may not have taken effect. */
  public void execute(String statement) throws ClusterException, InterruptedException {
    nodes.retry(false, () -> check(service.executeStatement(new TSExecuteStatementReq(session, statement, STATEMENT_ID)).status));
  }

  private Result read(String statement) throws TException, ClusterException {
    var first = service.executeQueryStatement(new TSExecuteStatementReq(session, statement, STATEMENT_ID).setFetchSize(PAGE_ROWS));
    check(first.status);
    if (first.isSetNonAlignQueryDataSet()) throw new ClusterException("this client does not read the results of DISABLE ALIGN", 0);
    var result = new Result(new ArrayList<>(first.columns), new ArrayList<>());
    if (!first.ignoreTimeStamp) result.columns.addFirst("Time");
    for (TSQueryDataSet page = first.queryDataSet; page != null; ) {
      result.rows.addAll(rowsOf(first, page));
      var more = service.fetchResults(new TSFetchResultsReq(session, statement, PAGE_ROWS, first.queryId, true));
      check(more.status);
      page = more.hasResultSet ? more.queryDataSet : null;
    }
    return result;
  }

  private static TSStatus check(TSStatus status) throws ClusterException {
    int code = status.statusType.code;
    if (code != SUCCESS) throw new ClusterException(code + ": " + status.statusType.message, code);
    return status;
  }

  private static byte[] pack(List<Column> columns) {
    var bytes = new ByteArrayOutputStream();
    try (var data = new DataOutputStream(bytes)) {
      for (Column column : columns) {
        for (Object value : column.values) {
          switch (column.type) {
            case BOOLEAN -> data.writeBoolean((Boolean) value);
            case INT32 -> data.writeInt((Integer) value);
            case INT64 -> data.writeLong((Long) value);
            case FLOAT -> data.writeFloat((Float) value);
            case DOUBLE -> data.writeDouble((Double) value);
            case TEXT -> {
              byte[] text = ((String) value).getBytes(UTF_8);
              data.writeInt(text.length);
              data.write(text);
            }
          }
        }
      }
    } catch (IOException impossible) {
      throw new UncheckedIOException(impossible);
    }
    return bytes.toByteArray();
  }

  private static List<List<Object>> rowsOf(TSExecuteStatementResp first, TSQueryDataSet page) {
    var rows = new ArrayList<List<Object>>();
    while (page.time.hasRemaining()) {
      long time = page.time.getLong();
      rows.add(new ArrayList<>(first.ignoreTimeStamp ? List.of() : List.of(time)));
    }
    // A page has the values of a repeated column only once.
    var places = new HashMap<String, Integer>();
    for (int column = 0; column < first.columns.size(); column++) {
      int place = places.computeIfAbsent(first.columns.get(column), _ -> places.size());
      Type type = Type.valueOf(first.dataTypeList.get(column));
      ByteBuffer values = page.valueList.get(place).slice();
      ByteBuffer bitmap = page.bitmapList.get(place).slice();
      for (int row = 0; row < rows.size(); row++) {
        // A null has a 0 in the bitmap, and no bytes among the values.
        rows.get(row).add((bitmap.get(row / 8) & (0x80 >> row % 8)) == 0 ? null : unpack(type, values));
      }
    }
    return rows;
  }

  private static Object unpack(Type type, ByteBuffer data) {
    return switch (type) {
      case BOOLEAN -> data.get() == 1;
      case INT32 -> data.getInt();
      case INT64 -> data.getLong();
      case FLOAT -> data.getFloat();
      case DOUBLE -> data.getDouble();
      case TEXT -> {
        byte[] text = new byte[data.getInt()];
        data.get(text);
        yield new String(text, UTF_8);
      }
    };
  }

  /** Watches and changes a cluster through meta ports. */
  public static class Admin implements AutoCloseable {
    private final Failover nodes;
    private AdminService.Client service;

    public Admin(List<InetSocketAddress> addresses) {
      nodes = new Failover(addresses, this::proveSecret);
    }

    @Override
    public void close() {
      nodes.close();
    }

    /** Proves that we know the cluster's secret, if the environment has one. */
    private void proveSecret(TProtocol connection) throws TException, GeneralSecurityException {
      service = new AdminService.Client(connection);
      String secret = env("IOTDB_CLUSTER_SECRET");
      if (secret.isEmpty()) return;
      byte[] ours = new byte[32];
      new SecureRandom().nextBytes(ours);
      byte[] theirs = service.hello(new HelloRequest().setNonce(ours)).getNonce();
      String message = "caller\0" + HexFormat.of().formatHex(ours) + "\0" + HexFormat.of().formatHex(theirs) + "\0";
      Mac hmac = Mac.getInstance("HmacSHA256");
      hmac.init(new SecretKeySpec(secret.getBytes(UTF_8), "HmacSHA256"));
      service.prove(ByteBuffer.wrap(hmac.doFinal(message.getBytes(UTF_8))));
    }

    public ClusterStatus status() throws ClusterException, InterruptedException {
      return nodes.retry(true, () -> service.clusterStatus());
    }

    /** Waits until a new node with this meta port has all its data. */
    public void waitUntilJoined(String ip, int metaPort) throws ClusterException, InterruptedException {
      waitFor(status -> status.changesComplete && !nodesAt(status, ip, metaPort).isEmpty());
    }

    /** Removes the node with this meta port, and waits until its machine can be switched off. */
    public void removeNode(String ip, int metaPort) throws ClusterException, InterruptedException {
      List<Node> found = nodesAt(waitFor(_ -> true), ip, metaPort);
      if (found.size() != 1) throw new ClusterException("the cluster has %d nodes at %s:%d".formatted(found.size(), ip, metaPort), 0);
      Node node = found.getFirst();
      var result = new AtomicLong(ASK_AGAIN);
      waitFor(status -> {
        if (!nodesAt(status, ip, metaPort).contains(node)) return status.changesComplete;
        // A refusal counts only now, because it is also the result if an earlier attempt has removed the node.
        if (result.get() != AGREE && result.get() != ASK_AGAIN) {
          throw new ClusterException("removeNode has returned " + result + "; with -9, too few nodes would remain", 0);
        }
        // The identifier makes this repeatable: the call never removes a later node with the same address.
        if (result.get() == ASK_AGAIN) result.set(nodes.retry(true, () -> service.removeNode(node)));
        return false;
      });
    }

    private interface Goal {
      boolean isMet(ClusterStatus status) throws ClusterException, InterruptedException;
    }

    /** Returns the first status that a quorum has confirmed, and that meets the goal. */
    private ClusterStatus waitFor(Goal goal) throws ClusterException, InterruptedException {
      for (long start = System.nanoTime(); System.nanoTime() - start < CHANGE_TIMEOUT.toNanos(); Thread.sleep(PAUSE)) {
        ClusterStatus status = status();
        if (!status.hasQuorum) nodes.nextNode();
        else if (goal.isMet(status)) return status;
      }
      throw new ClusterException("the change is not complete yet; the problems in the cluster's status say why", 0);
    }

    private static List<Node> nodesAt(ClusterStatus status, String ip, int metaPort) {
      return status.nodes.stream().map(member -> member.node).filter(node -> node.ip.equals(ip) && node.metaPort == metaPort).toList();
    }
  }

  /** A connection to one of several nodes. After a failure, it moves on to the next node. */
  private static class Failover {
    interface Greeting {
      void greet(TProtocol connection) throws TException, ClusterException, GeneralSecurityException;
    }

    interface Call<T> {
      T make() throws TException, ClusterException;
    }

    private final List<InetSocketAddress> addresses;
    private final Greeting greeting;
    private Socket socket;
    private int failures;
    private boolean wasConnected;

    Failover(List<InetSocketAddress> addresses, Greeting greeting) {
      this.addresses = addresses;
      this.greeting = greeting;
    }

    void close() {
      try (Socket _ = socket) {
        socket = null;
      } catch (IOException _) {
        // The connection was broken already.
      }
    }

    void nextNode() {
      close();
      failures++;
    }

    private void connect() throws IOException, TException, ClusterException, GeneralSecurityException {
      InetSocketAddress address = addresses.get(failures % addresses.size());
      socket = new Socket();
      socket.connect(new InetSocketAddress(address.getHostString(), address.getPort()), CALL_TIMEOUT_MS);
      if (!env("IOTDB_CA_FILE").isEmpty()) {
        var secure = (SSLSocket) tlsContext().getSocketFactory().createSocket(socket, address.getHostString(), address.getPort(), true);
        // Without this, Java accepts the certificate of any host.
        SSLParameters parameters = secure.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS");
        secure.setSSLParameters(parameters);
        socket = secure;
      }
      var transport = new TSocket(socket);
      transport.setTimeout(CALL_TIMEOUT_MS);
      greeting.greet(new TBinaryProtocol(new TFramedTransport(transport)));
    }

    /** Makes a call until it succeeds. If it may have taken effect, it is made again only if it isRepeatable. */
    <T> T retry(boolean isRepeatable, Call<T> call) throws ClusterException, InterruptedException {
      for (long start = System.nanoTime(); ; Thread.sleep(PAUSE)) {
        boolean wasSent = false;
        ClusterException error;
        try {
          if (socket == null) connect();
          wasSent = wasConnected = true;
          return call.make();
        } catch (TApplicationException refusal) {
          var words = new Scanner(refusal.getMessage());
          error = new ClusterException(refusal.getMessage(), words.hasNextInt() ? words.nextInt() : 0);
        } catch (TException | IOException lost) {
          error = new ClusterException(lost.toString(), OUTCOME_UNKNOWN);
        } catch (GeneralSecurityException invalid) {
          error = new ClusterException(invalid.toString(), 0);
        } catch (ClusterException refusal) {
          error = refusal;
        }
        boolean isUnknown = error.code == OUTCOME_UNKNOWN;
        boolean isTransient = isUnknown || NO_EFFECT.contains(error.code);
        if (isTransient || !wasSent) nextNode();
        // If no node has ever responded, the addresses or the certificates are probably wrong.
        boolean isHopeless = isUnknown && !wasConnected && failures >= addresses.size();
        boolean isUnsafe = isUnknown && wasSent && !isRepeatable;
        if (!isTransient || isHopeless || isUnsafe || System.nanoTime() - start > RETRY_TIME.toNanos()) throw error;
      }
    }
  }

  private static String env(String name) {
    return System.getenv().getOrDefault(name, "");
  }

  private static Certificate[] certificates(String file) throws IOException, GeneralSecurityException {
    var pem = new ByteArrayInputStream(Files.readAllBytes(Path.of(file)));
    return CertificateFactory.getInstance("X.509").generateCertificates(pem).toArray(new Certificate[0]);
  }

  /** Reads the PEM files into a key store in memory. */
  private static SSLContext tlsContext() throws IOException, GeneralSecurityException {
    var store = KeyStore.getInstance("PKCS12");
    store.load(null, null);
    for (Certificate authority : certificates(env("IOTDB_CA_FILE"))) {
      store.setCertificateEntry("authority " + store.size(), authority);
    }
    var trust = TrustManagerFactory.getInstance("PKIX");
    trust.init(store);
    if (!env("IOTDB_CERT_FILE").isEmpty()) {
      if (env("IOTDB_KEY_FILE").isEmpty()) throw new KeyException("IOTDB_CERT_FILE needs IOTDB_KEY_FILE");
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
}
