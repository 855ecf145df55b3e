import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.format.DateTimeFormatter;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.data.IcebergGenerics;
import org.apache.iceberg.data.Record;
import org.apache.iceberg.expressions.Expression;
import org.apache.iceberg.expressions.Expressions;
import org.apache.iceberg.rest.RESTCatalog;
import org.apache.iceberg.util.ByteBuffers;

/** Runs queries with Iceberg's Java library. The comment of the Go package describes the protocol. */
public class Reader {
  private static final String TIME = "HH:mm:ss.SSSSSS";
  private static final String TIMESTAMP = "uuuu-MM-dd'T'" + TIME;

  public static void main(String[] args) throws Exception {
    var json = new ObjectMapper();
    var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line; (line = in.readLine()) != null; ) {
      Object response;
      try {
        response = Map.of("rows", read(json.readTree(line)));
      } catch (Exception e) {
        var trace = new StringWriter();
        e.printStackTrace(new PrintWriter(trace));
        response = Map.of("error", trace.toString());
      }
      System.out.write(json.writeValueAsBytes(response));
      System.out.println();
    }
  }

  private static List<Object> read(JsonNode query) throws Exception {
    try (var catalog = new RESTCatalog()) {
      catalog.setConf(new Configuration(false));
      catalog.initialize("lake", Map.of("uri", query.get("catalog").asText()));
      var name = query.get("table").asText();
      catalog.loadTable(TableIdentifier.of("moldau", name, "snapshots")); // Spark finds metadata tables in this way.
      var scan = IcebergGenerics.read(catalog.loadTable(TableIdentifier.of("moldau", name)));
      if (query.has("snapshot")) {
        scan = scan.useSnapshot(query.get("snapshot").asLong());
      }
      if (query.has("filter")) {
        scan = scan.where(condition(query.get("filter")));
      }
      var rows = new ArrayList<>();
      try (var records = scan.build()) {
        records.forEach(record -> rows.add(plain(record)));
      }
      return rows;
    }
  }

  private static Expression condition(JsonNode filter) {
    var column = filter.get("column").asText();
    var node = filter.get("value");
    Object value = node.isNumber() ? node.numberValue() : node.asText();
    return switch (filter.get("operator").asText()) {
      case "=" -> Expressions.equal(column, value);
      case "<=" -> Expressions.lessThanOrEqual(column, value);
      case ">=" -> Expressions.greaterThanOrEqual(column, value);
      default -> throw new IllegalArgumentException("unknown operator in " + filter);
    };
  }

  /** Returns an object that Jackson prints in the JSON form of a value. */
  private static Object plain(Object value) {
    var members = new HashMap<String, Object>();
    if (value instanceof Record record) {
      for (var field : record.struct().fields()) {
        members.compute(field.name(), (name, absent) -> plain(record.getField(name)));
      }
      return members;
    } else if (value instanceof Map<?, ?> map) {
      map.forEach((k, v) -> members.put(plain(k).toString(), plain(v)));
      return members;
    } else if (value instanceof List<?> list) {
      return list.stream().map(Reader::plain).toList();
    } else if (value instanceof Float number) {
      return number.doubleValue();
    } else if (value instanceof BigDecimal number) {
      return number.toPlainString();
    } else if (value instanceof ByteBuffer bytes) {
      return ByteBuffers.toByteArray(bytes);
    } else if (value instanceof LocalDate date) {
      return date.toString();
    } else if (value instanceof LocalTime time) {
      return time.format(DateTimeFormatter.ofPattern(TIME));
    } else if (value instanceof LocalDateTime time) {
      return time.format(DateTimeFormatter.ofPattern(TIMESTAMP));
    } else if (value instanceof OffsetDateTime time) {
      return time.format(DateTimeFormatter.ofPattern(TIMESTAMP + "X"));
    }
    return value;
  }
}
