import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.util.List;
import java.util.Properties;
import org.apache.iotdb.session.Session;

/** The official Session writes with TLS, and JDBC reads. Arguments: HOST PORT TRUST_STORE ITS_PASSWORD. */
public class Tls {
  public static void main(String[] arguments) throws Exception {
    Session session =
        new Session.Builder()
            .host(arguments[0])
            .port(Integer.parseInt(arguments[1]))
            .useSSL(true)
            .trustStore(arguments[2])
            .trustStorePwd(arguments[3])
            .build();
    session.open(false);
    session.insertRecord("root.tls.java", 1, List.of("v"), List.of("7"));
    session.close();

    Class.forName("org.apache.iotdb.jdbc.IoTDBDriver");
    Properties options = new Properties();
    options.put("user", "root");
    options.put("password", "root");
    options.put("use_ssl", "true");
    options.put("trust_store", arguments[2]);
    options.put("trust_store_pwd", arguments[3]);
    String url = "jdbc:iotdb://" + arguments[0] + ":" + arguments[1] + "/";
    try (Connection connection = DriverManager.getConnection(url, options);
        ResultSet rows = connection.createStatement().executeQuery("select v from root.tls.java")) {
      if (!rows.next() || rows.getDouble(2) != 7) throw new AssertionError("the row is missing");
    }
    System.out.println("done");
  }
}
