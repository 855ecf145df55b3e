import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.*;

/** Has every kind of internal topic, and writes a 1 to joins-out for each way that a record of joins-left goes. Arguments: broker, folder of the state. */
public class Joins {
    public static void main(String[] args) {
        Properties p = new Properties();
        p.put("application.id", "joins");
        p.put("group.protocol", "streams");
        p.put("bootstrap.servers", args[0]);
        p.put("state.dir", args[1]);
        p.put("num.stream.threads", "2");
        p.put("application.server", "localhost:1");
        p.put("topology.optimization", "all");
        p.put("statestore.cache.max.bytes", "0");
        p.put("default.key.serde", Serdes.StringSerde.class);
        p.put("default.value.serde", Serdes.StringSerde.class);
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> left = builder.stream("joins-left");
        KTable<String, String> wide = builder.table("joins-wide");
        tell("global", left.join(builder.<String, String>globalTable("joins-global"), (k, v) -> k, (a, b) -> a));
        tell("table", left.selectKey((k, v) -> v).leftJoin(wide, (a, b) -> a, Joined.as("rekeyed")));
        tell("foreign", left.toTable(Materialized.as("rows")).join(wide, v -> v, (a, b) -> a, TableJoined.as("foreign")).toStream());
        tell("window", left.repartition(Repartitioned.<String, String>as("fixed").withNumberOfPartitions(1))
            .groupByKey().windowedBy(TimeWindows.ofSizeWithNoGrace(Duration.ofDays(1))).count(Materialized.as("days")).toStream());
        new KafkaStreams(builder.build(p), p).start();
    }

    static void tell(String way, KStream<?, ?> records) {
        records.selectKey((k, v) -> way).mapValues(v -> "1").to("joins-out", Produced.with(Serdes.String(), Serdes.String()));
    }
}
