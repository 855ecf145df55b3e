package kafkatests;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionReplica;
import org.apache.kafka.common.errors.KafkaStorageException;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.storage.internals.checkpoint.OffsetCheckpointFile;

/**
 * A broker's log directories and their failures. Kafka's tests damage a directory by replacing it with a file, and then
 * call a method that writes to it. Here a request causes the write.
 */
record LogDirs(Node node) {
    private static final String SPARE_TOPIC = "log-dir-failure";

    List<File> all() {
        return node.config.logDirs().stream().map(path -> new File(path).getAbsoluteFile()).toList();
    }

    /** Returns the directories that have not been replaced with a file. */
    List<File> intact() {
        return all().stream().filter(dir -> !dir.isFile()).toList();
    }

    Optional<File> damaged() {
        return all().stream().filter(File::isFile).findFirst();
    }

    /** Reports whether the broker has taken a directory offline. */
    boolean isOffline(String path) {
        return node.metrics().value("kafka_log_logmanager_logdirectoryoffline", Map.of("logdirectory", path)) == 1;
    }

    /** Returns the directory of the current or the future log of a partition. */
    Optional<File> find(TopicPartition partition, boolean future) {
        return intact().stream().flatMap(LogDirs::list).filter(dir -> future
            ? dir.getName().startsWith(partition + ".") && dir.getName().endsWith("-future")
            : dir.getName().equals(partition.toString())).findFirst();
    }

    /** Returns the offset that a checkpoint file has for a partition, or 0. */
    long checkpointed(String file, TopicPartition partition) throws IOException {
        Optional<File> checkpoint =
            find(partition, false).map(dir -> new File(dir.getParentFile(), file)).filter(File::exists);
        return checkpoint.isEmpty() ? 0
            : new OffsetCheckpointFile(checkpoint.get(), null).read().getOrDefault(partition, 0L);
    }

    /** Returns the partitions of which the broker has a replica. */
    List<TopicPartition> partitions() {
        return node.metrics().samples("kafka_log_log_size").stream().map(Scrape.Sample::labels)
            .map(labels -> new TopicPartition(labels.get("topic"), Integer.parseInt(labels.get("partition")))).toList();
    }

    /** Damages a directory, and returns when the broker has noticed that. */
    void fail(String path) throws Exception {
        File dir = new File(path);
        File removed = new File(path + ".removed");
        Files.move(dir.toPath(), removed.toPath());
        Files.createFile(dir.toPath());
        Utils.delete(removed);
        failWrite(dir);
    }

    /** Asks the broker to move a replica to a damaged directory, and returns the error in its response. */
    KafkaStorageException failWrite(File damaged) throws Exception {
        LogRequests requests = new LogRequests(node);
        int id = node.config.nodeId();
        if (partitions().isEmpty()) {
            NewTopic spare = new NewTopic(SPARE_TOPIC, Map.of(0, List.of(id)));
            requests.admin(admin -> admin.createTopics(List.of(spare)).all());
            node.await(() -> isOffline(damaged.getPath()) || !partitions().isEmpty());
        }
        TopicPartition partition = partitions().stream().filter(candidate -> find(candidate, false).isPresent())
            .findFirst().orElse(new TopicPartition(SPARE_TOPIC, 0));
        var replica = new TopicPartitionReplica(partition.topic(), partition.partition(), id);
        try {
            requests.admin(admin -> admin.alterReplicaLogDirs(Map.of(replica, damaged.getPath())).all());
        } catch (KafkaStorageException e) {
            return e;
        }
        throw new AssertionError("the broker accepted a move to the damaged directory " + damaged);
    }

    /** Returns the files in a directory, sorted by name. There are none if it has just been renamed. */
    static Stream<File> list(File dir) {
        File[] files = dir.listFiles();
        return files == null ? Stream.empty() : Stream.of(files).sorted();
    }
}
