import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java clients of the benchmark group "frozen". startProgram in frozen_clients.go describes the protocol. */
public class FrozenClients {
    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, e) -> System.out.println("error " + e));
        int count = Integer.parseInt(args[1]), partitions = Integer.parseInt(args[2]);
        String producedTopic = args[3], consumedTopic = args[4];
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", args[0]));
        for (String setting : List.of(args).subList(5, args.length)) {
            String[] pair = setting.split("=", 2);
            config.put(pair[0], pair[1]);
        }
        var producers = new ArrayList<KafkaProducer<String, String>>();
        for (int i = 0; i < count; i++) {
            int index = i;
            producers.add(new KafkaProducer<>(config, new StringSerializer(), new StringSerializer()));
            new Thread(() -> consume(index, new HashMap<>(config), consumedTopic)).start();
        }
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String tick; (tick = input.readLine()) != null; ) {
            for (int i = 0; i < count; i++) {
                for (int partition = 0; partition < partitions; partition++) {
                    String acknowledged = "producer " + i + " " + partition + " " + tick;
                    producers.get(i).send(new ProducerRecord<>(producedTopic, partition, null, tick),
                        (metadata, e) -> System.out.println(e == null ? acknowledged : "error " + e));
                }
            }
        }
        System.exit(0);
    }

    static void consume(int index, Map<String, Object> config, String topic) {
        config.put("group.id", "java-" + index);
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                System.out.println("consumer " + index + " " + record.partition() + " " + record.value());
            }
        }
    }
}
