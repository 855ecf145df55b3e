import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Hello {
    public static void main(String[] args) throws Exception {
        String brokers = args.length > 0 ? args[0] : "localhost:9092";
        String topic = "hello-java";

        Map<String, Object> producerConfig = Map.of("bootstrap.servers", brokers);
        try (var producer = new KafkaProducer<>(producerConfig, new StringSerializer(), new StringSerializer())) {
            for (String item : List.of("tea", "coffee", "cocoa")) {
                // get() waits for the acknowledgement. For higher throughput, pass a callback instead.
                producer.send(new ProducerRecord<>(topic, "alice", item)).get();
            }
        }

        Map<String, Object> consumerConfig = Map.of(
            "bootstrap.servers", brokers,
            "group.id", "java-readers",
            "group.protocol", "consumer",
            "auto.offset.reset", "earliest");
        // Closing the consumer commits its offsets.
        try (var consumer = new KafkaConsumer<>(consumerConfig, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            int received = 0;
            while (received < 3) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.printf("offset %d: %s ordered %s%n", record.offset(), record.key(), record.value());
                    received++;
                }
            }
        }
    }
}
