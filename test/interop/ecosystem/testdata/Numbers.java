import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.source.*;

/** A source connector that writes 1, 2, 3, ... to the topic "numbers" and resumes from its stored source offset. */
public class Numbers extends SourceConnector {
    public String version() { return "1"; }
    public void start(Map<String, String> config) {}
    public void stop() {}
    public ConfigDef config() { return new ConfigDef(); }
    public Class<? extends Task> taskClass() { return Counter.class; }
    public List<Map<String, String>> taskConfigs(int maxTasks) { return List.of(Map.of()); }
    public ExactlyOnceSupport exactlyOnceSupport(Map<String, String> config) { return ExactlyOnceSupport.SUPPORTED; }

    public static class Counter extends SourceTask {
        private static final Map<String, String> PARTITION = Map.of("of", "numbers");
        private long last;

        public String version() { return "1"; }
        public void stop() {}

        public void start(Map<String, String> config) {
            Map<String, Object> offset = context.offsetStorageReader().offset(PARTITION);
            last = offset == null ? 0 : (Long) offset.get("last");
        }

        public List<SourceRecord> poll() throws InterruptedException {
            Thread.sleep(20);
            last++;
            return List.of(new SourceRecord(PARTITION, Map.of("last", last), "numbers", 0, Schema.STRING_SCHEMA, Long.toString(last)));
        }
    }
}
