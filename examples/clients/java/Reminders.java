import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Needs the topics and the group of docs/guides/from-rabbitmq-and-sqs.md. */
public class Reminders {
    static ProducerRecord<String, String> delayed(String key, String value) {
        var record = new ProducerRecord<>("jobs.delayed", key, value);
        record.headers().add("deliver-after", "2s".getBytes(UTF_8));
        return record;
    }

    public static void main(String[] args) throws Exception {
        String brokers = args.length > 0 ? args[0] : "localhost:9092";

        Map<String, Object> producerConfig = Map.of("bootstrap.servers", brokers);
        try (var producer = new KafkaProducer<>(producerConfig, new StringSerializer(), new StringSerializer())) {
            var results = List.of(
                producer.send(delayed("order-1", "remind alice")),
                producer.send(delayed("order-2", "remind bob")),
                // A null value cancels the reminder.
                producer.send(new ProducerRecord<>("jobs.delayed", "order-1", null)));
            for (var result : results) {
                result.get();
            }
        }

        Map<String, Object> config = Map.of(
            "bootstrap.servers", brokers,
            "group.id", "workers",
            "share.acknowledgement.mode", "explicit");
        // Each poll sends the acknowledgements, and so does closing the consumer.
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("jobs"));
            boolean done = false;
            while (!done) {
                for (var job : consumer.poll(Duration.ofSeconds(1))) {
                    int delivery = job.deliveryCount().orElseThrow();
                    System.out.printf("%s, delivery %d%n", job.value(), delivery);
                    done = delivery > 1; // The first attempt simulates a failure.
                    // The broker delivers a released job again after the group's back-off.
                    consumer.acknowledge(job, done ? AcknowledgeType.ACCEPT : AcknowledgeType.RELEASE);
                }
            }
        }
    }
}
