import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.*;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.storage.*;
import org.apache.kafka.connect.transforms.Transformation;
import org.apache.kafka.connect.transforms.predicates.Predicate;

/** Reads one case from each line of the input, and prints its result. See run_test.go for the same steps in Go. */
public class Cases {
    static final ObjectMapper JSON = new ObjectMapper();
    static final long TIME = 1700000000123L;
    static final JsonConverter ENVELOPE = new JsonConverter(false);

    public static void main(String[] args) throws Exception {
        ENVELOPE.configure(Map.of("replace.null.with.default", "false"), false);
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            List<String> result = new ArrayList<>();
            try {
                run(JSON.readTree(line), result);
            } catch (ClassNotFoundException e) {
                result.add("unavailable");
            } catch (RuntimeException e) {
                System.err.println(JSON.readTree(line).get("Name") + ": " + e + " " + e.getCause());
                result.add("error");
            }
            System.out.write(JSON.writeValueAsBytes(result));
            System.out.println();
        }
    }

    @SuppressWarnings({"rawtypes", "unchecked"})
    static void run(JsonNode c, List<String> result) throws Exception {
        Object plugin = Class.forName(c.get("Class").asText()).getConstructor().newInstance();
        Map<String, String> config = JSON.convertValue(c.get("Config"), new TypeReference<>() {});
        if (plugin instanceof Predicate<?>) {
            var predicate = (Predicate) plugin;
            predicate.configure(config);
            result.add(String.valueOf(predicate.test(record(c))));
        } else if (plugin instanceof Transformation<?>) {
            var transform = (Transformation) plugin;
            transform.configure(config);
            result.addAll(describe(transform.apply(record(c))));
        } else {
            convert(c, plugin, config, result);
        }
    }

    static void convert(JsonNode c, Object plugin, Map<String, String> config, List<String> result) throws Exception {
        byte[] bytes = c.get("Bytes").binaryValue();
        Converter converter = plugin instanceof Converter given ? given : null;
        if (converter != null) converter.configure(config, false);
        if (bytes == null) {
            SchemaAndValue value = parse(c.get("Value"));
            bytes = converter != null
                ? converter.fromConnectData("t", value.schema(), value.value())
                : ((HeaderConverter) plugin).fromConnectHeader("t", "h", value.schema(), value.value());
            result.add(bytes == null ? "null" : "bytes " + new String(bytes, StandardCharsets.ISO_8859_1));
        }
        SchemaAndValue decoded = converter != null
            ? converter.toConnectData("t", bytes)
            : ((HeaderConverter) plugin).toConnectHeader("t", "h", bytes);
        result.add(decoded == null ? "null" : show(decoded.schema(), decoded.value()));
    }

    static ConnectRecord<?> record(JsonNode c) throws IOException {
        SchemaAndValue key = parse(c.get("Key")), value = parse(c.get("Value"));
        String topic = c.get("Topic").asText();
        // Only a sink record has an offset, and only a source record can lose its partition.
        ConnectRecord<?> record = c.get("Class").asText().startsWith("io.debezium.")
            ? new SourceRecord(null, null, topic, 3, key.schema(), key.value(), value.schema(), value.value(), TIME)
            : new SinkRecord(topic, 3, key.schema(), key.value(), value.schema(), value.value(), 42, TIME,
                TimestampType.CREATE_TIME);
        record.headers().addString("trace", "abc");
        return record;
    }

    static List<String> describe(ConnectRecord<?> r) {
        if (r == null) return List.of("dropped");
        List<String> parts = new ArrayList<>(List.of(r.topic() + " " + r.kafkaPartition() + " " + r.timestamp(),
            show(r.keySchema(), r.key()), show(r.valueSchema(), r.value())));
        for (Header h : r.headers()) {
            if (h.key().equals("trace")) parts.add("trace");
            else parts.addAll(List.of(h.key(), show(h.schema(), h.value())));
        }
        return parts;
    }

    static SchemaAndValue parse(JsonNode envelope) throws IOException {
        return ENVELOPE.toConnectData("t", envelope.binaryValue());
    }

    static String show(Schema schema, Object value) {
        // The header converter describes mixed arrays and maps with incomplete schemas.
        boolean isContainer = schema != null && !schema.type().isPrimitive() && schema.type() != Schema.Type.STRUCT;
        if (isContainer && schema.valueSchema() == null) schema = null;
        byte[] bytes = ENVELOPE.fromConnectData("t", schema, value);
        return bytes == null ? "null" : new String(bytes, StandardCharsets.UTF_8);
    }
}
