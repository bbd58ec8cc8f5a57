import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Timestamp;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;

/** PostgreSQL's JDBC driver at the port in the first argument: its metadata, parameters, pages and errors. */
public class Postgres {
    static void check(Object expected, Object actual) {
        if (!expected.equals(actual)) {
            throw new AssertionError("expected " + expected + ", but got " + actual);
        }
    }

    static List<String> column(ResultSet rows, String name) throws SQLException {
        List<String> values = new ArrayList<>();
        try (rows) {
            while (rows.next()) {
                values.add(rows.getString(name));
            }
        }
        return values;
    }

    static void metadata(DatabaseMetaData meta) throws SQLException {
        check(18, meta.getDatabaseMajorVersion());
        check(List.of("lab", "works"), column(meta.getCatalogs(), "TABLE_CAT"));
        check(List.of("information_schema", "lab", "pg_catalog", "works"), column(meta.getSchemas(), "TABLE_SCHEM"));
        check(
            List.of("all_devices", "all_series", "press"),
            column(meta.getTables(null, "works", "%", new String[] {"TABLE", "VIEW"}), "TABLE_NAME"));
        check(
            List.of("timestamptz", "text", "bool", "int8", "float8", "text"),
            column(meta.getColumns(null, "works", "press", "%"), "TYPE_NAME"));
        check(List.of(), column(meta.getPrimaryKeys(null, "works", "press"), "COLUMN_NAME"));
        check(List.of(), column(meta.getImportedKeys(null, "works", "press"), "FKCOLUMN_NAME"));
        check(List.of(), column(meta.getIndexInfo(null, "works", "press", false, true), "INDEX_NAME"));
        check(true, column(meta.getTypeInfo(), "TYPE_NAME").contains("timestamptz"));
        check(true, meta.getSQLKeywords().contains("ilike"));
    }

    static void parameters(Connection connection) throws SQLException {
        Instant second = Instant.parse("2024-03-31T00:01:00Z");
        PreparedStatement query = connection.prepareStatement(
            "SELECT time, temperature, running FROM press WHERE site = ? AND time >= ? AND strokes < ?");
        // After five runs, the driver names the statement and asks for the binary format.
        for (int run = 0; run < 7; run++) {
            query.setString(1, "ulm");
            query.setTimestamp(2, Timestamp.from(second));
            query.setInt(3, 2);
            try (ResultSet rows = query.executeQuery()) {
                check(true, rows.next());
                check(second, rows.getTimestamp(1).toInstant());
                check(21.5, rows.getDouble(2));
                check(false, rows.getBoolean(3));
                check("timestamptz", rows.getMetaData().getColumnTypeName(1));
                check(false, rows.next());
            }
        }
    }

    static void dates(Connection connection) throws SQLException {
        PreparedStatement query = connection.prepareStatement(
            "SELECT count(*) FROM press WHERE time >= ? AND time::date = ? AND time::timestamp > ?");
        for (int run = 0; run < 7; run++) {
            query.setDate(1, java.sql.Date.valueOf("2024-03-31"));
            query.setDate(2, java.sql.Date.valueOf("2024-03-31"));
            query.setTimestamp(3, Timestamp.valueOf("2024-03-31 05:30:00"));
            check(List.of("498"), column(query.executeQuery(), "count"));
        }
    }

    static void tablesAndViews(Connection connection) throws SQLException {
        Statement statement = connection.createStatement();
        statement.executeUpdate(
            "CREATE VIEW lab.report AS SELECT site, sum(rated) AS total FROM press JOIN lab.machines USING (site) GROUP BY 1");
        DatabaseMetaData meta = connection.getMetaData();
        check(List.of("report"), column(meta.getTables(null, "lab", "%", new String[] {"VIEW"}), "TABLE_NAME"));
        check(List.of("TABLE"), column(meta.getTables(null, "lab", "machines", null), "TABLE_TYPE"));
        check(List.of("text", "int8"), column(meta.getColumns(null, "lab", "machines", "%"), "TYPE_NAME"));
        check(List.of("text", "numeric"), column(meta.getColumns(null, "lab", "report", "%"), "TYPE_NAME"));
        PreparedStatement query = connection.prepareStatement("SELECT total FROM lab.report WHERE site = ?");
        for (int run = 0; run < 7; run++) {
            query.setString(1, "ulm");
            check(List.of("1750"), column(query.executeQuery(), "total"));
        }
        statement.executeUpdate("DROP VIEW lab.report");
        check(List.of(), column(meta.getTables(null, "lab", "%", new String[] {"VIEW"}), "TABLE_NAME"));
    }

    static void pagesAndErrors(Connection connection) throws SQLException {
        connection.setAutoCommit(false);
        Statement statement = connection.createStatement();
        statement.setFetchSize(100);
        check(500, column(statement.executeQuery("SELECT * FROM press"), "site").size());
        try {
            statement.executeUpdate("DELETE FROM press");
            throw new AssertionError("a write was accepted");
        } catch (SQLException error) {
            check("25006", error.getSQLState());
        }
        connection.rollback();
        check(true, connection.isValid(30));
    }

    public static void main(String[] arguments) throws SQLException {
        // The driver sends the zone of the JVM at the login, also one without a name.
        java.util.TimeZone.setDefault(java.util.TimeZone.getTimeZone("GMT+05:30"));
        String url = "jdbc:postgresql://127.0.0.1:" + arguments[0] + "/works";
        try (Connection connection = DriverManager.getConnection(url, "root", "root")) {
            check("works", connection.getSchema());
            check(Connection.TRANSACTION_READ_COMMITTED, connection.getTransactionIsolation());
            metadata(connection.getMetaData());
            parameters(connection);
            dates(connection);
            tablesAndViews(connection);
            pagesAndErrors(connection);
        }
        System.out.println("done");
    }
}
