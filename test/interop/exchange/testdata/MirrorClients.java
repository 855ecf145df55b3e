import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/**
 * Runs the Java applications of mirror_test.go. Each input line has the form "APPLICATION ADDRESS COUNT".
 * The application processes COUNT records of the topic "orders", commits and leaves its group. The output is one line
 * with the values.
 */
public class MirrorClients {
    static final List<String> INPUT = List.of("orders");
    static final Duration POLL = Duration.ofMillis(100);
    static final int TRANSACTION_SIZE = 50;

    public static void main(String[] args) throws Exception {
        var results = System.out;
        System.setOut(System.err); // Log4j writes to the standard output.
        for (var in = new Scanner(System.in); in.hasNext(); ) {
            String name = in.next();
            var config = new HashMap<String, Object>(Map.of(
                "bootstrap.servers", in.next(), "group.id", name, "fetch.max.wait.ms", 50,
                "key.serializer", StringSerializer.class, "value.serializer", StringSerializer.class,
                "key.deserializer", StringDeserializer.class, "value.deserializer", StringDeserializer.class));
            int count = in.nextInt();
            results.println(String.join(" ", switch (name) {
                case "java-classic" -> consume(config, "classic", count);
                case "java-consumer" -> consume(config, "consumer", count);
                case "java-share" -> share(config, count);
                case "java-transactional" -> transform(config, count);
                case "java-producer" -> List.of(produce(config));
                default -> throw new IllegalArgumentException(name);
            }));
        }
    }

    static Consumer<String, String> subscribe(Map<String, Object> config) {
        config.putAll(Map.of("auto.offset.reset", "earliest", "enable.auto.commit", false, "max.poll.records", 1,
            "isolation.level", "read_committed"));
        var consumer = new KafkaConsumer<String, String>(config);
        consumer.subscribe(INPUT);
        return consumer;
    }

    static List<String> consume(Map<String, Object> config, String protocol, int count) {
        config.put("group.protocol", protocol);
        var values = new ArrayList<String>();
        try (var consumer = subscribe(config)) {
            while (values.size() < count) {
                consumer.poll(POLL).forEach(record -> values.add(record.value()));
            }
            consumer.commitSync();
        }
        return values;
    }

    static List<String> share(Map<String, Object> config, int count) {
        config.put("share.acknowledgement.mode", "explicit");
        var values = new ArrayList<String>();
        try (var consumer = new KafkaShareConsumer<String, String>(config)) {
            consumer.subscribe(INPUT);
            while (values.size() < count) {
                for (var record : consumer.poll(POLL)) {
                    values.add(record.value());
                    consumer.acknowledge(record);
                }
                for (var failure : consumer.commitSync().values()) {
                    if (failure.isPresent()) {
                        throw failure.get();
                    }
                }
            }
        }
        return values;
    }

    /** Copies the values to the topic "invoices". An aborted transaction precedes each committed one. */
    static List<String> transform(Map<String, Object> config, int count) {
        config.put("transactional.id", "invoicing");
        var values = new ArrayList<String>();
        try (var consumer = subscribe(config); var producer = new KafkaProducer<String, String>(config)) {
            producer.initTransactions();
            while (values.size() < count) {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>("invoices", "aborted"));
                producer.flush();
                producer.abortTransaction();

                producer.beginTransaction();
                var offsets = new HashMap<org.apache.kafka.common.TopicPartition, OffsetAndMetadata>();
                for (int end = Math.min(count, values.size() + TRANSACTION_SIZE); values.size() < end; ) {
                    var records = consumer.poll(POLL);
                    offsets.putAll(records.nextOffsets());
                    for (var record : records) {
                        values.add(record.value());
                        producer.send(new ProducerRecord<>("invoices", record.value()));
                    }
                }
                producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                producer.commitTransaction();
            }
        }
        return values;
    }

    /** Sends one record with the default settings, and returns the exception. */
    static String produce(Map<String, Object> config) throws InterruptedException {
        try (var producer = new KafkaProducer<String, String>(config)) {
            return "accepted at " + producer.send(new ProducerRecord<>(INPUT.get(0), "early")).get();
        } catch (ExecutionException e) {
            return e.getCause().toString();
        }
    }
}
