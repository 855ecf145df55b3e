package kafkatests;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.record.internal.FileRecords;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.storage.internals.checkpoint.PartitionMetadataFile;
import org.apache.kafka.storage.internals.log.FetchDataInfo;
import org.apache.kafka.storage.internals.log.LogOffsetMetadata;
import org.apache.kafka.storage.internals.log.LogSegment;
import org.apache.kafka.storage.internals.log.OffsetResultHolder;
import org.apache.kafka.storage.internals.log.UnifiedLog;

/** The log of one replica. A call that changes the log becomes the request or the file operation with that effect. */
record PartitionLog(Node node, TopicPartition partition, File dir) {
    Object view() throws Exception {
        LogRequests requests = new LogRequests(node);
        return new View(UnifiedLog.class)
            .on("config", () -> new ConfigViews(node).topic(partition.topic()))
            .on("dir", () -> dir)
            .on("parentDir", dir::getParent)
            .on("logStartOffset", this::logStartOffset)
            .on("localLogStartOffset", () -> baseOffset(segmentFiles().get(0)))
            .on("leaderEpochCache", (args, result) -> TierViews.leaderEpochs(node, partition, result))
            .on("logEndOffset", this::logEndOffset)
            .on("logEndOffsetMetadata", () -> new LogOffsetMetadata(logEndOffset()))
            .on("highWatermark", this::highWatermark)
            .on("size", () -> metric("kafka_log_log_size"))
            .on("numberOfSegments", () -> (int) metric("kafka_log_log_numlogsegments"))
            .on("logSegments", this::segments)
            .on("partitionMetadataFile", () -> Optional.of(PartitionMetadataFile.newFile(dir)).filter(File::exists)
                .map(file -> new PartitionMetadataFile(file, null)))
            .on("fetchOffsetByTimestamp",
                (args, result) -> new OffsetResultHolder(requests.offsetFor(partition, (long) args[0])))

            .run("appendAsLeader", args -> requests.produce(partition, withTimestamps((MemoryRecords) args[0])))
            .run("appendAsLeaderWithRecordVersion", args -> writeOldFormat((MemoryRecords) args[0]))
            .run("roll", args -> roll())
            .run("renameDir", args -> Files.move(dir.toPath(), dir.toPath().resolveSibling((String) args[0])))
            .on("maybeIncrementLogStartOffset", (args, result) -> deleteRecordsBefore((long) args[0]))

            // Tests call these to complete the changes above. After a request, the broker does that by itself.
            .on("flush", () -> null)
            .on("updateHighWatermark", this::highWatermark)
            .on("maybeIncrementHighWatermark", () -> Optional.empty())
            .on("deleteOldSegments", () -> 0)
            .build();
    }

    long highWatermark() throws IOException {
        return new LogRequests(node).highWatermark(partition, logStartOffset());
    }

    private long logStartOffset() {
        return metric("kafka_log_log_logstartoffset");
    }

    private long logEndOffset() {
        return metric("kafka_log_log_logendoffset");
    }

    private long metric(String name) {
        return (long) node.metrics()
            .value(name, Map.of("topic", partition.topic(), "partition", String.valueOf(partition.partition())));
    }

    private List<Object> segments() throws Exception {
        List<Object> segments = new ArrayList<>();
        for (File file : segmentFiles()) {
            segments.add(new View(LogSegment.class)
                .on("size", () -> (int) file.length())
                .on("log", () -> FileRecords.open(file, false))
                .on("read", (args, result) -> read(FileRecords.open(file, false), (long) args[0]))
                .build());
        }
        return segments;
    }

    /** Returns the batches of a segment from an offset on, or null if there are none. */
    private static FetchDataInfo read(FileRecords segment, long offset) throws IOException {
        FileRecords.LogOffsetPosition start = segment.searchForOffsetFromPosition(offset, 0);
        return start == null ? null
            : new FetchDataInfo(new LogOffsetMetadata(offset), segment.slice(start.position, Integer.MAX_VALUE));
    }

    private List<File> segmentFiles() {
        return LogDirs.list(dir).filter(file -> file.getName().endsWith(".log")).toList();
    }

    private static long baseOffset(File segment) {
        return Long.parseLong(segment.getName().substring(0, 20));
    }

    /** Gives the current time to records that have no timestamp, as a producer does. The method roll needs that. */
    private static MemoryRecords withTimestamps(MemoryRecords records) {
        return MemoryRecords.withRecords(Compression.NONE, Utils.toList(records.records().iterator()).stream()
            .map(record -> new SimpleRecord(record.timestamp() < 0 ? System.currentTimeMillis() : record.timestamp(),
                record.key(), record.value(), record.headers()))
            .toArray(SimpleRecord[]::new));
    }

    /** No broker accepts the old record formats in a request, so they are written while the broker is stopped. */
    private void writeOldFormat(MemoryRecords records) throws Exception {
        node.stopBroker();
        Files.write(segmentFiles().get(0).toPath(), Utils.toArray(records.buffer()), StandardOpenOption.APPEND);
        node.startBroker();
    }

    /** Starts a new segment of a compacted log. In a damaged directory, it throws the error of another write. */
    private void roll() throws Exception {
        if (dir.getParentFile().isFile()) {
            throw new LogDirs(node).failWrite(dir.getParentFile());
        }
        long end = logEndOffset();
        alterCleanerSettings(AlterConfigOp.OpType.SET);
        node.await(() -> segmentFiles().stream().anyMatch(file -> baseOffset(file) >= end));
        alterCleanerSettings(AlterConfigOp.OpType.DELETE);
    }

    /** Sets or deletes the settings that make the cleaner roll the active segment at once. */
    private void alterCleanerSettings(AlterConfigOp.OpType operation) throws Exception {
        new LogRequests(node).admin(admin -> admin.incrementalAlterConfigs(Map.of(
            new ConfigResource(ConfigResource.Type.TOPIC, partition.topic()),
            List.of(new AlterConfigOp(new ConfigEntry("max.compaction.lag.ms", "1"), operation)),
            new ConfigResource(ConfigResource.Type.BROKER, ""),
            List.of(new AlterConfigOp(new ConfigEntry("log.cleaner.backoff.ms", "100"), operation)))).all());
    }

    /** Reports whether the log start offset has changed. */
    private boolean deleteRecordsBefore(long offset) throws Exception {
        long before = logStartOffset();
        new LogRequests(node)
            .admin(admin -> admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(offset))).all());
        return logStartOffset() > before;
    }
}
