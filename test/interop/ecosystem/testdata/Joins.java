import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.*;

/**
 * A topology with every kind of internal topic. A record of joins-left passes through four branches, and each branch
 * writes the value 1 to joins-out.
 * Arguments: bootstrap server, state directory.
 */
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
        emit("global", left.join(builder.<String, String>globalTable("joins-global"), (k, v) -> k, (a, b) -> a));
        emit("table", left.selectKey((k, v) -> v).leftJoin(wide, (a, b) -> a, Joined.as("rekeyed")));
        emit("foreign", left.toTable(Materialized.as("rows")).join(wide, v -> v, (a, b) -> a, TableJoined.as("foreign")).toStream());
        emit("window", left.repartition(Repartitioned.<String, String>as("fixed").withNumberOfPartitions(1))
            .groupByKey().windowedBy(TimeWindows.ofSizeWithNoGrace(Duration.ofDays(1))).count(Materialized.as("days")).toStream());
        new KafkaStreams(builder.build(p), p).start();
    }

    static void emit(String branch, KStream<?, ?> records) {
        records.selectKey((k, v) -> branch).mapValues(v -> "1").to("joins-out", Produced.with(Serdes.String(), Serdes.String()));
    }
}
