package kafkatests;

import java.io.File;
import java.util.Collection;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import kafka.cluster.Partition;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.image.TopicImage;
import org.apache.kafka.metadata.PartitionRegistration;
import org.apache.kafka.server.HostedPartition;
import org.apache.kafka.storage.internals.log.ProducerStateManagerConfig;
import scala.Option;
import scala.jdk.javaapi.CollectionConverters;

/** Views of a broker's replicas and their logs. */
record LogViews(Node node) {
    Object logManager(Class<?> type) throws Exception {
        return new View(type)
            .on("getLog", (args, result) -> optional(result,
                logView((TopicPartition) args[0], args.length > 1 && (boolean) args[1])))
            .on("getLog$default$2", () -> false)
            .on("initialDefaultConfig", new ConfigViews(node)::topicDefaults)
            .on("currentDefaultConfig", new ConfigViews(node)::topicDefaults)
            .on("getOrCreateLog", (args, result) -> awaitLog((TopicPartition) args[0]))
            .on("liveLogDirs", (args, result) -> collection(result, dirs().intact()))
            .on("isLogDirOnline", (args, result) -> !dirs().isOffline((String) args[0]))
            .on("cleaner", (args, result) -> cleaner(result))
            .on("producerStateManagerConfig", this::producerSettings)
            .build();
    }

    Object replicaManager(Class<?> type) throws Exception {
        View.Answer localLog = (args, result) -> optional(result, logView((TopicPartition) args[0], false));
        return new View(type)
            .on("logManager", (args, result) -> logManager(result))
            .on("metadataCache", () -> ServerViews.metadataCache(node))
            .on("localBrokerId", node.config::nodeId)
            .on("localLog", localLog)
            .on("getLog", localLog)
            .on("localLogOrException", (args, result) -> currentLog((TopicPartition) args[0]).view())
            .on("onlinePartition", (args, result) -> optional(result, partition((TopicPartition) args[0])))
            .on("getPartitionOrException", (args, result) -> partition((TopicPartition) args[0]).orElseThrow())
            .on("getPartition", (args, result) -> partition((TopicPartition) args[0])
                .<Object>map(HostedPartition.Online::new).orElseGet(HostedPartition.None::new))
            .on("getLogEndOffsetLag",
                (args, result) -> Math.max(currentLog((TopicPartition) args[0]).highWatermark() - (long) args[1], 0))
            .run("checkpointHighWatermarks", args -> checkpointHighWatermarks())
            .run("handleLogDirFailure", args -> dirs().fail((String) args[0]))
            .on("handleLogDirFailure$default$2", () -> true)
            .build();
    }

    Object logDirFailureChannel(Class<?> type) throws Exception {
        return new View(type)
            .on("hasOfflineLogDir", (args, result) -> dirs().isOffline((String) args[0]))
            .run("maybeAddOfflineLogDir", args -> dirs().fail((String) args[0]))
            .build();
    }

    private Object cleaner(Class<?> type) throws Exception {
        return new View(type)
            .on("awaitCleaned",
                (args, result) -> awaitCleaned((TopicPartition) args[0], (long) args[1], (long) args[2]))
            .build();
    }

    /** Reports whether the log is compacted up to the offset before the timeout expires. */
    private boolean awaitCleaned(TopicPartition partition, long offset, long timeoutMs) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(timeoutMs);
        // As in Kafka, the log must have been compacted at least once.
        while (dirs().checkpointed("cleaner-offset-checkpoint", partition) < Math.max(offset, 1)) {
            if (System.nanoTime() > deadline) {
                return false;
            }
            Thread.sleep(100);
        }
        return true;
    }

    /** Waits for the broker's next periodic checkpoint. If a directory is damaged, it causes another write to fail. */
    private void checkpointHighWatermarks() throws Exception {
        Optional<File> damaged = dirs().damaged();
        if (damaged.isPresent()) {
            dirs().failWrite(damaged.get());
            return;
        }
        for (TopicPartition partition : dirs().partitions()) {
            long highWatermark = currentLog(partition).highWatermark();
            node.await(() -> dirs().checkpointed("replication-offset-checkpoint", partition) >= highWatermark);
        }
    }

    private ProducerStateManagerConfig producerSettings() throws Exception {
        Map<String, String> settings = new ConfigViews(node).broker();
        return new ProducerStateManagerConfig(Integer.parseInt(settings.get("producer.id.expiration.ms")),
            Boolean.parseBoolean(settings.get("transaction.partition.verification.enable")));
    }

    /** Returns a view of the broker's replica, if it has one. */
    private Optional<Object> partition(TopicPartition partition) throws Exception {
        Optional<Object> log = logView(partition, false);
        if (log.isEmpty() || !node.isBrokerUp() || registration(partition) == null) {
            return Optional.empty();
        }
        return Optional.of(new View(Partition.class)
            .on("isLeader", () -> leads(partition))
            .on("getLeaderEpoch", () -> registration(partition).leaderEpoch)
            .on("leaderIdIfLocal", (args, result) ->
                optional(result, leads(partition) ? Optional.of(node.config.nodeId()) : Optional.empty()))
            .on("leaderReplicaIdOpt",
                (args, result) -> optional(result, Optional.of(registration(partition).leader).filter(id -> id >= 0)))
            .on("inSyncReplicaIds", (args, result) -> collection(result,
                IntStream.of(registration(partition).isr).boxed().collect(Collectors.toSet())))
            .on("leaderLogIfLocal", (args, result) -> optional(result, leads(partition) ? log : Optional.empty()))
            .on("log", (args, result) -> optional(result, log))
            .on("localLogOrException", log::get)
            .build());
    }

    private Object awaitLog(TopicPartition partition) throws Exception {
        node.await(() -> dirs().partitions().contains(partition));
        return currentLog(partition).view();
    }

    private Optional<Object> logView(TopicPartition partition, boolean future) throws Exception {
        Optional<PartitionLog> log = log(partition, future);
        return log.isEmpty() ? Optional.empty() : Optional.of(log.get().view());
    }

    private PartitionLog currentLog(TopicPartition partition) {
        return log(partition, false).orElseThrow();
    }

    /** Returns the current or the future log of a partition. A broker keeps a log until it notices that it is gone. */
    private Optional<PartitionLog> log(TopicPartition partition, boolean future) {
        return dirs().find(partition, future)
            .or(() -> dirs().damaged()
                .filter(dir -> !future && !dirs().isOffline(dir.getPath()) && dirs().partitions().contains(partition))
                .map(dir -> new File(dir, partition.toString())))
            .map(dir -> new PartitionLog(node, partition, dir));
    }

    private LogDirs dirs() {
        return new LogDirs(node);
    }

    private boolean leads(TopicPartition partition) throws Exception {
        PartitionRegistration registration = registration(partition);
        return registration != null && registration.leader == node.config.nodeId();
    }

    private PartitionRegistration registration(TopicPartition partition) throws Exception {
        TopicImage topic = node.metadata.image().topics().getTopic(partition.topic());
        return topic == null ? null : topic.partitions().get(partition.partition());
    }

    /** Converts a result for a Java or a Scala method. Kafka moves its classes from Scala to Java one by one. */
    private static Object optional(Class<?> type, Optional<?> value) {
        return type == Optional.class ? value : Option.apply(value.orElse(null));
    }

    /** Converts a set or a list for a Java or a Scala method. */
    private static Object collection(Class<?> type, Collection<?> values) {
        if (type.isInstance(values)) {
            return values;
        }
        var converted = CollectionConverters.asScala(values);
        return values instanceof Set ? converted.toSet() : converted.toList();
    }
}
