import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.coordinator.share.ShareCoordinatorRecordSerde;

/**
 * Runs the Java clients of queue_test.go. Each input line has the form "GROUP ADDRESS COUNT". The output is one line
 * with "VALUE/DELIVERY_COUNT" for COUNT deliveries. The milliseconds since the release follow each redelivery. For the
 * group "state", the output is the content of __share_group_state.
 */
public class QueueClients {
    public static void main(String[] args) {
        var results = System.out;
        System.setOut(System.err); // Log4j writes to the standard output.
        for (var in = new Scanner(System.in); in.hasNext(); ) {
            String group = in.next();
            var config = new HashMap<String, Object>(Map.of(
                "bootstrap.servers", in.next(), "fetch.max.wait.ms", 50,
                "key.deserializer", ByteArrayDeserializer.class, "value.deserializer", ByteArrayDeserializer.class));
            int count = in.nextInt();
            results.println(String.join(" ", group.equals("state") ? readState(config) : work(config, group, count)));
        }
    }

    static List<String> work(Map<String, Object> config, String group, int count) {
        config.putAll(Map.of("group.id", group, "share.acknowledgement.mode", "explicit"));
        var deliveries = new ArrayList<String>();
        try (var consumer = new KafkaShareConsumer<byte[], byte[]>(config)) {
            consumer.subscribe(List.of("jobs"));
            long releasedAt = 0;
            while (deliveries.size() < count) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    var value = new String(record.value());
                    int n = record.deliveryCount().get();
                    deliveries.add(value + "/" + n + (n > 1 ? " " + (System.nanoTime() - releasedAt) / 1_000_000 : ""));
                    boolean fails = value.equals("retry") && n < 3;
                    if (fails) {
                        releasedAt = System.nanoTime();
                    }
                    consumer.acknowledge(record, fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                }
                consumer.commitSync();
            }
        }
        return deliveries;
    }

    static List<String> readState(Map<String, Object> config) {
        var partition = new TopicPartition("__share_group_state", 0);
        var serde = new ShareCoordinatorRecordSerde();
        var values = new ArrayList<String>();
        try (var consumer = new KafkaConsumer<byte[], byte[]>(config)) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            while (consumer.position(partition) < end) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    var decoded = serde.deserialize(ByteBuffer.wrap(record.key()), ByteBuffer.wrap(record.value()));
                    values.add(decoded.value().message().toString());
                }
            }
        }
        return values;
    }
}
