import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.nio.charset.StandardCharsets;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;
import org.apache.kafka.connect.source.SourceTaskContext;
import org.apache.kafka.connect.storage.OffsetStorageReader;

/** Runs one source task at a time. Each line of the input is a request in JSON, and gets one line as its response. */
public class Driver {
    private final ObjectMapper json = new ObjectMapper().enable(DeserializationFeature.USE_LONG_FOR_INTS);
    private final JsonConverter converter = new JsonConverter();
    private final Map<Map<String, Object>, Map<String, Object>> offsets = new HashMap<>();
    private SourceTask task;

    public static void main(String[] args) throws Exception {
        PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        System.setOut(System.err);
        Driver driver = new Driver();
        driver.converter.configure(Map.of("replace.null.with.default", "false"), false);
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            out.println(driver.respond(driver.json.readTree(line)));
        }
        System.exit(0);
    }

    private ObjectNode respond(JsonNode request) {
        ObjectNode response = json.createObjectNode();
        try {
            switch (request.get("command").asText()) {
                case "start" -> start(request.get("config"), request.get("offsets"));
                case "poll" -> poll(response.putArray("records"));
                default -> task.stop();
            }
        } catch (Throwable e) {
            StringWriter trace = new StringWriter();
            e.printStackTrace(new PrintWriter(trace));
            response.put("error", trace.toString());
        }
        return response;
    }

    private void start(JsonNode configJson, JsonNode stored) throws Exception {
        TypeReference<Map<String, Object>> map = new TypeReference<>() { };
        offsets.clear();
        stored.forEach(o -> offsets.put(json.convertValue(o.get("partition"), map), json.convertValue(o.get("offset"), map)));
        Map<String, String> config = json.convertValue(configJson, new TypeReference<Map<String, String>>() { });
        SourceConnector connector = (SourceConnector) Class.forName(config.get("connector.class")).getConstructor().newInstance();
        connector.start(config);
        OffsetStorageReader reader = implement(OffsetStorageReader.class, (self, method, args) -> {
            if (!(args[0] instanceof Collection<?> partitions)) {
                return offsets.get(args[0]);
            }
            Map<Object, Object> found = new HashMap<>();
            partitions.forEach(partition -> found.put(partition, offsets.get(partition)));
            return found;
        });
        task = (SourceTask) connector.taskClass().getConstructor().newInstance();
        task.initialize(implement(SourceTaskContext.class, (self, method, args) -> switch (method.getName()) {
            case "offsetStorageReader" -> reader;
            case "configs" -> config;
            default -> null;
        }));
        task.start(connector.taskConfigs(1).get(0));
    }

    private static <T> T implement(Class<T> type, InvocationHandler handler) {
        return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, handler));
    }

    private void poll(ArrayNode result) throws Exception {
        List<SourceRecord> records = task.poll();
        for (SourceRecord record : records == null ? List.<SourceRecord>of() : records) {
            ObjectNode node = result.addObject().put("topic", record.topic()).put("partition", record.kafkaPartition());
            node.put("key", serialize(record.keySchema(), record.key()));
            node.put("value", serialize(record.valueSchema(), record.value()));
            ArrayNode headers = node.putArray("headers");
            for (Header header : record.headers()) {
                headers.addArray().add(header.key()).add(serialize(header.schema(), header.value()));
            }
            node.set("offset", json.valueToTree(Map.of("partition", record.sourcePartition(), "offset", record.sourceOffset())));
        }
    }

    private String serialize(Schema schema, Object value) {
        byte[] text = converter.fromConnectData("", schema, value);
        return text == null ? "" : new String(text, StandardCharsets.UTF_8);
    }
}
