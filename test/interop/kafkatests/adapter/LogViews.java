package kafkatests;

import java.io.File;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import kafka.cluster.Partition;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.image.TopicImage;
import org.apache.kafka.metadata.PartitionRegistration;
import org.apache.kafka.server.HostedPartition;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;

/** Views of a broker's replicas and their logs. */
record LogViews(Node node) {
    Object logManager(Class<?> type) throws Exception {
        return new View(type)
            .on("getLog", (args, result) -> optional(result,
                log((TopicPartition) args[0], args.length > 1 && (boolean) args[1])))
            .on("getLog$default$2", () -> false)
            .on("initialDefaultConfig", new ConfigViews(node)::topicDefaults)
            .on("currentDefaultConfig", new ConfigViews(node)::topicDefaults)
            .on("liveLogDirs", () -> node.config.logDirs().stream().map(File::new).toList())
            .build();
    }

    Object replicaManager(Class<?> type) throws Exception {
        View.Answer localLog = (args, result) -> optional(result, log((TopicPartition) args[0], false));
        return new View(type)
            .on("logManager", (args, result) -> logManager(result))
            .on("metadataCache", () -> ServerViews.metadataCache(node))
            .on("localBrokerId", node.config::nodeId)
            .on("localLog", localLog)
            .on("getLog", localLog)
            .on("localLogOrException", (args, result) -> Objects.requireNonNull(log((TopicPartition) args[0], false)))
            .on("getPartition", (args, result) -> hostedPartition((TopicPartition) args[0]))
            .on("onlinePartition", (args, result) -> optional(result, partition((TopicPartition) args[0])))
            .on("getPartitionOrException", (args, result) -> Objects.requireNonNull(partition((TopicPartition) args[0])))
            .build();
    }

    private HostedPartition<Object> hostedPartition(TopicPartition partition) throws Exception {
        Object replica = partition(partition);
        return replica == null ? new HostedPartition.None<>() : new HostedPartition.Online<>(replica);
    }

    /** Returns a view of the broker's replica, or null if it has none. */
    private Object partition(TopicPartition partition) throws Exception {
        Object log = log(partition, false);
        if (log == null || !node.isBrokerUp() || registration(partition) == null) {
            return null;
        }
        return new View(Partition.class)
            .on("isLeader", () -> leads(partition))
            .on("getLeaderEpoch", () -> registration(partition).leaderEpoch)
            .on("leaderLogIfLocal", (args, result) -> optional(result, leads(partition) ? log : null))
            .on("log", (args, result) -> optional(result, log))
            .on("localLogOrException", () -> log)
            .build();
    }

    /** Returns a view of the current or the future log of a partition, or null if the broker has none. */
    private Object log(TopicPartition partition, boolean future) throws Exception {
        File dir = directory(partition, future);
        if (dir == null) {
            return null;
        }
        return new View(UnifiedLog.class)
            .on("config", () -> new ConfigViews(node).topic(partition.topic()))
            .on("dir", () -> dir)
            .on("parentDir", dir::getParent)
            .on("renameDir", (args, result) -> dir.renameTo(new File(dir.getParent(), (String) args[0])))
            .on("logStartOffset", () -> metric("kafka_log_log_logstartoffset", partition))
            .on("localLogStartOffset", () -> TierViews.firstBaseOffset(dir))
            .on("leaderEpochCache", (args, result) -> TierViews.leaderEpochs(node, partition, result))
            .on("logEndOffset", () -> metric("kafka_log_log_logendoffset", partition))
            .on("size", () -> metric("kafka_log_log_size", partition))
            .on("numberOfSegments", () -> (int) metric("kafka_log_log_numlogsegments", partition))
            .build();
    }

    private long metric(String name, TopicPartition partition) {
        return (long) node.metrics()
            .value(name, Map.of("topic", partition.topic(), "partition", String.valueOf(partition.partition())));
    }

    private File directory(TopicPartition partition, boolean future) {
        for (String logDir : node.config.logDirs()) {
            File[] found = new File(logDir).getAbsoluteFile().listFiles((dir, name) ->
                future ? name.startsWith(partition + ".") && name.endsWith("-future") : name.equals(partition.toString()));
            if (found != null && found.length > 0) {
                return found[0];
            }
        }
        return null;
    }

    private boolean leads(TopicPartition partition) throws Exception {
        PartitionRegistration registration = registration(partition);
        return registration != null && registration.leader == node.config.nodeId();
    }

    private PartitionRegistration registration(TopicPartition partition) throws Exception {
        TopicImage topic = node.metadata.image().topics().getTopic(partition.topic());
        return topic == null ? null : topic.partitions().get(partition.partition());
    }

    /** Wraps a value for a Java or a Scala method. Kafka moves its classes from Scala to Java one by one. */
    private static Object optional(Class<?> type, Object value) {
        return type == Optional.class ? Optional.ofNullable(value) : Option.apply(value);
    }
}
