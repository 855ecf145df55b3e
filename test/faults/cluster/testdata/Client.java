import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java client of test/faults/cluster. The type program in client_test.go describes its protocol. */
public class Client {
    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            System.out.println(e);
        });
        int timeout = Integer.parseInt(args[1]);
        Map<String, Object> common = new HashMap<>(Map.of("bootstrap.servers", args[0]));
        if (timeout > 0) {
            common.putAll(Map.of("request.timeout.ms", timeout,
                "socket.connection.setup.timeout.ms", timeout, "socket.connection.setup.timeout.max.ms", timeout));
        }
        System.getenv().getOrDefault("JAVA_SETTINGS", "").lines()
            .map(line -> line.split("=", 2)).forEach(pair -> common.put(pair[0], pair[1]));
        new Thread(() -> consume(new HashMap<>(common), 2 * timeout, List.of(args).subList(2, args.length))).start();
        produce(new HashMap<>(common));
        System.exit(0);
    }

    static void produce(Map<String, Object> config) throws Exception {
        config.putAll(Map.of("delivery.timeout.ms", Integer.MAX_VALUE, "max.block.ms", Integer.MAX_VALUE));
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ", 6), header = words[4].split("=");
            var record = new ProducerRecord<>(words[1], Integer.valueOf(words[2]),
                words[3].equals("-") ? null : words[3], words[5]);
            if (header.length == 2) {
                record.headers().add(header[0], header[1].getBytes());
            }
            producer.send(record, (metadata, e) ->
                System.out.println(e != null ? "produce: " + e : "acked " + words[0] + " " + metadata.offset()));
        }
    }

    static void consume(Map<String, Object> config, int session, List<String> topics) {
        config.putAll(Map.of("group.id", "Java", "auto.offset.reset", "earliest"));
        if (session > 0) {
            config.putAll(Map.of(
                "heartbeat.interval.ms", 1000, "session.timeout.ms", session, "max.poll.interval.ms", session));
        }
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(topics);
        while (true) {
            for (var r : consumer.poll(Duration.ofSeconds(1))) {
                var header = new StringJoiner(",").setEmptyValue("-");
                r.headers().forEach(h -> header.add(h.key() + "=" + new String(h.value())));
                System.out.println("read " + r.offset() + " " + r.topic() + " " + r.partition() + " "
                    + (r.key() == null ? "-" : r.key()) + " " + header + " " + r.value());
            }
        }
    }
}
