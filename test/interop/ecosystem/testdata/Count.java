import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;

/**
 * A word count. For each record of NAME-words, it writes how often the record's value has occurred so far.
 * Arguments: bootstrap server, state directory, NAME, group protocol.
 */
public class Count {
    public static void main(String[] args) {
        Properties p = new Properties();
        p.put("application.id", args[2]);
        p.put("group.protocol", args[3]);
        p.put("bootstrap.servers", args[0]);
        p.put("state.dir", args[1]);
        p.put("processing.guarantee", "exactly_once_v2");
        p.put("commit.interval.ms", "1000");
        p.put("statestore.cache.max.bytes", "0");
        if (args[3].equals("classic")) p.put("session.timeout.ms", "10000");
        p.put("default.key.serde", Serdes.StringSerde.class);
        p.put("default.value.serde", Serdes.StringSerde.class);
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(args[2] + "-words").groupBy((key, word) -> word).count(Materialized.as("store"))
            .toStream().mapValues(n -> n.toString()).to(args[2] + "-counts");
        new KafkaStreams(builder.build(), p).start();
    }
}
