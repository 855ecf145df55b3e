package kafkatests;

import java.io.File;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.EnumMap;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.log.remote.metadata.storage.serialization.RemoteLogMetadataSerde;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorage;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageEvent;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageEvent.EventType;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageHistory;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageListener;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageListener.LocalTieredStorageListeners;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageTraverser;
import org.apache.kafka.server.log.remote.storage.RemoteLogManager;
import org.apache.kafka.server.log.remote.storage.RemoteLogMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentId;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadataUpdate;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentState;
import org.apache.kafka.storage.internals.log.EpochEntry;
import scala.Option;

/**
 * Shows a broker's use of its directory store as Kafka's test plug-in LocalTieredStorage. The objects are the files
 * that the brokers have written. Uploads and deletions come from the broker's records in __remote_log_metadata, and
 * reads from its metrics.
 */
final class TierViews {
    private static final String READS = "moldau_store_reads_total";
    private static final String INDEX_DOWNLOADS = "moldau_store_index_downloads_total";
    private static final Map<RemoteLogSegmentState, EventType> CHANGES = Map.of(
        RemoteLogSegmentState.COPY_SEGMENT_FINISHED, EventType.COPY_SEGMENT,
        RemoteLogSegmentState.DELETE_SEGMENT_FINISHED, EventType.DELETE_SEGMENT);

    private final Node node;
    private final LocalTieredStorageListeners listeners = new LocalTieredStorageListeners();
    private final Map<EventType, List<LocalTieredStorageEvent>> reads = new EnumMap<>(EventType.class);
    private final RemoteLogMetadataSerde serde = new RemoteLogMetadataSerde();
    private final Map<RemoteLogSegmentId, RemoteLogSegmentMetadata> segments = new HashMap<>();
    /** The next offset to read in each partition of the metadata topic. */
    private final Map<String, Long> positions = new HashMap<>();

    private TierViews(Node node) {
        this.node = node;
    }

    static Object remoteLogManager(Node node) throws Exception {
        if (!node.metrics().has(READS)) {
            return Option.empty();
        }
        View manager = new View(RemoteLogManager.class).on("storageManager", new TierViews(node)::storage);
        return Option.apply(manager.build());
    }

    /** Shows the first leader epoch as the leader reports it. Its checkpoint file is rewritten only later. */
    static Object leaderEpochs(Node node, TopicPartition partition, Class<?> type) throws Exception {
        int port = node.settings.port(node.config.interBrokerListenerName().value());
        return new View(type).on("earliestEntry", () -> {
            try (Admin admin = Admin.create(Map.of("bootstrap.servers", "localhost:" + port))) {
                var first = admin.listOffsets(Map.of(partition, OffsetSpec.earliest())).all().get().get(partition);
                return first.leaderEpoch().map(epoch -> new EpochEntry(epoch, first.offset()));
            }
        }).build();
    }

    private Object storage() throws Exception {
        LocalTieredStorage files = new LocalTieredStorage();
        int id = node.config.nodeId();
        files.configure(Map.of("dir", node.settings.storeDir(), "node.id", id, "broker.id", id));
        Object history = new View(LocalTieredStorageHistory.class)
            .on("getEvents", (args, type) -> reads((EventType) args[0], (TopicPartition) args[1]))
            .on("latestEvent", (args, type) ->
                reads((EventType) args[0], (TopicPartition) args[1]).stream().max(Comparator.naturalOrder()))
            .build();
        watchChanges();
        return new View(LocalTieredStorage.class)
            .on("brokerId", () -> id)
            .on("getHistory", () -> history)
            .on("addListener", (args, type) -> {
                listeners.add((LocalTieredStorageListener) args[0]);
                return null;
            })
            .on("traverse", (args, type) -> {
                files.traverse((LocalTieredStorageTraverser) args[0]);
                return null;
            })
            .build();
    }

    /**
     * Returns one event for each read that the broker has counted. The metrics tell neither the partition nor the kind
     * of an index, so all reads since the last call are attributed to the caller's partition and kind. A test that
     * calls this before and after it consumes a partition therefore never sees too few.
     */
    private synchronized List<LocalTieredStorageEvent> reads(EventType type, TopicPartition partition) {
        if (!type.name().startsWith("FETCH_")) {
            throw new NotApplicable("uses the history of " + type);
        }
        double count = node.metrics().value(type == EventType.FETCH_SEGMENT ? READS : INDEX_DOWNLOADS);
        var segment = RemoteLogSegmentId.generateNew(new TopicIdPartition(Uuid.ZERO_UUID, partition));
        List<LocalTieredStorageEvent> events = reads.computeIfAbsent(type, unused -> new ArrayList<>());
        while (events.size() < count) {
            events.add(LocalTieredStorageEvent.newBuilder(node.config.nodeId(), type, events.size(), segment).build());
        }
        return events.stream().filter(event -> event.getTopicPartition().equals(partition)).toList();
    }

    /** Tells the listeners about the uploads and deletions from now until the broker stops. */
    private void watchChanges() {
        readMetadata();
        Thread watcher = new Thread(() -> {
            while (node.isBrokerUp()) {
                readMetadata();
                LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(100));
            }
        }, "store-watcher");
        watcher.setDaemon(true);
        watcher.start();
    }

    /** Reads the new records of the metadata topic from the disks of all running brokers. */
    private void readMetadata() {
        List<File> files = Node.all().stream().filter(Node::isBrokerUp)
            .flatMap(broker -> broker.config.logDirs().stream()).map(File::new).flatMap(TierViews::children)
            .filter(dir -> dir.getName().startsWith("__remote_log_metadata-")).flatMap(TierViews::children)
            .filter(file -> file.getName().endsWith(".log")).sorted().toList();
        for (File file : files) {
            String partition = file.getParentFile().getName();
            for (RecordBatch batch : batches(file)) {
                if (batch.baseOffset() == positions.getOrDefault(partition, 0L)) {
                    positions.put(partition, batch.nextOffset());
                    batch.forEach(record -> apply(serde.deserialize(Utils.toArray(record.value()))));
                }
            }
        }
    }

    private void apply(RemoteLogMetadata record) {
        if (record instanceof RemoteLogSegmentMetadata added) {
            segments.put(added.remoteLogSegmentId(), added);
        } else if (record instanceof RemoteLogSegmentMetadataUpdate update && CHANGES.containsKey(update.state())
            && update.brokerId() == node.config.nodeId()) {
            RemoteLogSegmentId id = update.remoteLogSegmentId();
            var event = LocalTieredStorageEvent.newBuilder(update.brokerId(), CHANGES.get(update.state()), 0, id);
            listeners.onStorageEvent(event.withMetadata(segments.get(id)).build());
        }
    }

    private static List<RecordBatch> batches(File file) {
        try {
            return MetadataLog.batches(file);
        } catch (IOException deletedByTest) {
            return List.of();
        }
    }

    private static Stream<File> children(File dir) {
        File[] files = dir.listFiles();
        return files == null ? Stream.empty() : Stream.of(files);
    }
}
