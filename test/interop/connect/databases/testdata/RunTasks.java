import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.File;
import java.lang.reflect.Proxy;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;
import org.apache.kafka.connect.sink.SinkTaskContext;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;
import org.apache.kafka.connect.source.SourceTaskContext;

/** Runs tasks without a worker. It reads the jobs from the file args[0], and writes the results to args[1]. */
public class RunTasks {
    /** A record whose key and value are in the format of JsonConverter, with schemas. An empty string is null. */
    public record Item(String topic, String key, String value) {}

    /** A sink writes the items. A source runs until it has returned count items. */
    public record Job(String task, Map<String, String> config, int count, List<Item> items) {}

    public record Result(List<Item> items, Map<String, ?> partition, Map<String, ?> offset) {}

    static final JsonConverter CONVERTER = new JsonConverter();

    public static void main(String[] args) throws Exception {
        CONVERTER.configure(Map.of(), false);
        var json = new ObjectMapper();
        var results = new ArrayList<Result>();
        for (Job job : json.readValue(new File(args[0]), Job[].class)) {
            Object task = Class.forName(job.task).getConstructor().newInstance();
            results.add(task instanceof SourceTask source ? read(source, job) : write((SinkTask) task, job));
        }
        json.writeValue(new File(args[1]), results);
        System.exit(0);
    }

    static Result read(SourceTask task, Job job) throws Exception {
        task.initialize(context(SourceTaskContext.class, job));
        task.start(job.config);
        var items = new ArrayList<Item>();
        SourceRecord last = null;
        while (items.size() < job.count) {
            List<SourceRecord> records = task.poll();
            for (SourceRecord r : records == null ? List.<SourceRecord>of() : records) {
                items.add(new Item(r.topic(), encode(r.keySchema(), r.key()), encode(r.valueSchema(), r.value())));
                last = r;
            }
        }
        task.stop();
        return new Result(items, last.sourcePartition(), last.sourceOffset());
    }

    static Result write(SinkTask task, Job job) {
        task.initialize(context(SinkTaskContext.class, job));
        task.start(job.config);
        long offset = 0;
        for (Item item : job.items) {
            SchemaAndValue key = decode(item.key), value = decode(item.value);
            task.put(List.of(
                new SinkRecord(item.topic, 0, key.schema(), key.value(), value.schema(), value.value(), offset++)));
        }
        task.put(List.of()); // Debezium reports an error only in the next call.
        task.stop();
        return null;
    }

    /** Returns a context without offsets. */
    static <T> T context(Class<T> type, Job job) {
        return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, (proxy, method, args) ->
            switch (method.getName()) {
                case "configs" -> job.config;
                case "offsets" -> Map.of();
                case "offsetStorageReader" -> context(method.getReturnType(), job);
                default -> null;
            }));
    }

    static String encode(Schema schema, Object value) {
        byte[] bytes = CONVERTER.fromConnectData("", schema, value);
        return bytes == null ? "" : new String(bytes, StandardCharsets.UTF_8);
    }

    static SchemaAndValue decode(String text) {
        return CONVERTER.toConnectData("", text.isEmpty() ? null : text.getBytes(StandardCharsets.UTF_8));
    }
}
