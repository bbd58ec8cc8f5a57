import java.time.LocalDate;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import org.apache.iotdb.isession.SessionDataSet;
import org.apache.iotdb.session.Session;
import org.apache.tsfile.enums.TSDataType;
import org.apache.tsfile.file.metadata.enums.CompressionType;
import org.apache.tsfile.file.metadata.enums.TSEncoding;
import org.apache.tsfile.utils.Binary;
import org.apache.tsfile.write.record.Tablet;
import org.apache.tsfile.write.schema.IMeasurementSchema;
import org.apache.tsfile.write.schema.MeasurementSchema;

/** Writes one tablet in each encoding and with each compressor, and compares it with the plain one: `HOST PORT`. */
public class Tablets {
  static final String[] TYPES = {"BOOLEAN", "INT32", "INT64", "FLOAT", "DOUBLE", "TEXT", "TIMESTAMP", "DATE", "BLOB"};

  public static void main(String[] arguments) throws Exception {
    for (int rows : new int[] {16, 139}) {
      List<String> plain = written(arguments, "off", rows);
      String ways = rows == 16 ? "SNAPPY LZ4 GZIP ZSTD LZMA2 PLAIN" : "defaults RLE GORILLA";
      for (String way : ways.split(" ")) {
        List<String> found = written(arguments, way, rows);
        if (found.size() != rows || !found.equals(plain)) throw new AssertionError(way + ": " + found);
      }
    }
    try (Session session = builder(arguments).build()) {
      session.open(false);
      SessionDataSet last = session.executeFastLastDataQueryForOnePrefixPath(Arrays.asList("root", "tablets"));
      if (!last.hasNext()) throw new AssertionError("no newest values");
      session.deleteStorageGroup("root.tablets");
    }
    System.out.println("done");
  }

  static Session.Builder builder(String[] arguments) {
    return new Session.Builder().host(arguments[0]).port(Integer.parseInt(arguments[1]));
  }

  static List<String> written(String[] arguments, String way, int rows) throws Exception {
    Session.Builder builder = builder(arguments);
    if (way.equals("off")) {
      builder.enableIoTDBRpcCompression(false);
    } else if (Arrays.asList("PLAIN", "RLE", "GORILLA").contains(way)) {
      builder.columnEncodersMap = new HashMap<>();
      String types = way.equals("PLAIN") ? "BOOLEAN INT32 INT64 FLOAT DOUBLE DATE" : "INT32 INT64 TIMESTAMP DATE";
      for (String type : types.split(" ")) builder.columnEncodersMap.put(TSDataType.valueOf(type), TSEncoding.valueOf(way));
    } else if (!way.equals("defaults")) {
      builder.compressionType = CompressionType.valueOf(way);
    }
    String device = "root.tablets." + way + "_" + rows;
    List<String> found = new ArrayList<>();
    try (Session session = builder.build()) {
      session.open(false);
      session.insertTablet(tablet(device, rows));
      SessionDataSet answer = session.executeQueryStatement("select * from " + device);
      while (answer.hasNext()) found.add(answer.next().toString());
    }
    return found;
  }

  /** Runs of equal values, then changing ones, with extremes and empty cells. */
  static Tablet tablet(String device, int rows) {
    List<IMeasurementSchema> schemas = new ArrayList<>();
    for (String type : TYPES) schemas.add(new MeasurementSchema("s" + type, TSDataType.valueOf(type)));
    Tablet tablet = new Tablet(device, schemas, rows);
    for (int row = 0; row < rows; row++) {
      int n = row % 40 < 12 ? 3 : row;
      tablet.addTimestamp(row, 1_700_000_000_000L + 1_000L * row + row % 3);
      Object[] values = {
        n % 3 == 0,
        row == 14 ? Integer.MIN_VALUE : row == 15 ? Integer.MAX_VALUE : 1_000 * n - 20_000,
        row == 14 ? Long.MIN_VALUE : row == 15 ? Long.MAX_VALUE : (long) n << 33,
        row == 13 ? Float.NaN : n / 7f,
        row == 13 ? Double.NaN : row == 15 ? -0.0 : n / 8d - 5,
        "t" + n % 5,
        1_700_000_000_000L + n,
        LocalDate.of(2024, 1, 31).plusDays(n),
        new Binary(new byte[] {(byte) 0xca, (byte) n}),
      };
      for (int column = 0; column < TYPES.length; column++) {
        boolean isEmpty = column % 2 == 1 && (row == column || row == rows - 3);
        tablet.addValue("s" + TYPES[column], row, isEmpty ? null : values[column]);
      }
    }
    tablet.setRowSize(rows);
    return tablet;
  }
}
