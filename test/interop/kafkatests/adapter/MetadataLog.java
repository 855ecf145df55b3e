package kafkatests;

import java.io.File;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.metadata.MetadataRecordSerde;
import org.apache.kafka.server.common.OffsetAndEpoch;
import org.apache.kafka.snapshot.FileRawSnapshotReader;
import org.apache.kafka.snapshot.RawSnapshotReader;

/** The metadata that a Moldau node has applied: the node's own files, replayed by Kafka's code. */
final class MetadataLog {
    private final Node node;
    private MetadataImage image = MetadataImage.EMPTY;

    /** The names and sizes of the segments when the image last included all their records. */
    private List<String> replayed = List.of();

    MetadataLog(Node node) {
        this.node = node;
    }

    /** Returns the node's current metadata, or the last that was read if the node is not running. */
    synchronized MetadataImage image() throws IOException {
        try {
            if (node.isRunning()) {
                catchUp();
            }
        } catch (NoSuchFileException replacedBySnapshot) {
            // The next call reads the snapshot.
        }
        return image;
    }

    /** Reports whether a process has created the log. */
    boolean exists() {
        return !files(".log").isEmpty();
    }

    Optional<OffsetAndEpoch> latestSnapshotId() {
        return latestSnapshotFile()
            .map(file -> new OffsetAndEpoch(offset(file), Integer.parseInt(file.getName().substring(21, 31))));
    }

    Optional<RawSnapshotReader> latestSnapshot() {
        return latestSnapshotId().map(id -> FileRawSnapshotReader.open(directory().toPath(), id));
    }

    long latestSnapshotSize() {
        return latestSnapshotFile().map(File::length).orElse(0L);
    }

    /** Returns the newest snapshot that the node has written or fetched. The one at offset 0 is from the formatter. */
    private Optional<File> latestSnapshotFile() {
        return files(".checkpoint").stream().filter(file -> offset(file) > 0).max(File::compareTo);
    }

    private void catchUp() throws IOException {
        List<File> segments = files(".log");
        List<String> state = segments.stream().map(file -> file.getName() + ":" + file.length()).toList();
        if (state.equals(replayed)) {
            return;
        }
        File snapshot = latestSnapshotFile().orElse(null);
        if (!segments.isEmpty() && offset(segments.get(0)) > image.offset() + 1 && snapshot != null) {
            image = replay(MetadataImage.EMPTY, batches(snapshot), offset(snapshot) - 1);
        }
        List<RecordBatch> unread = new ArrayList<>();
        for (File segment : segments) {
            batches(segment).stream().filter(batch -> batch.baseOffset() > image.offset()).forEach(unread::add);
        }
        if (unread.isEmpty() || unread.get(0).baseOffset() != image.offset() + 1) {
            return;
        }
        long applied = node.appliedOffset();
        if (!unread.removeIf(batch -> batch.lastOffset() > applied)) {
            replayed = state;
        }
        if (!unread.isEmpty()) {
            image = replay(image, unread, unread.get(unread.size() - 1).lastOffset());
        }
    }

    private File directory() {
        return new File(node.config.metadataLogDir(), "__cluster_metadata-0");
    }

    private List<File> files(String suffix) {
        return LogDirs.list(directory())
            .filter(file -> file.getName().matches("\\d{20}.*") && file.getName().endsWith(suffix)).toList();
    }

    /** Returns the base offset of a segment, or the end offset of a snapshot. */
    static long offset(File file) {
        return Long.parseLong(file.getName().substring(0, 20));
    }

    /** Returns the complete batches of a file. The node may be writing the last one. */
    static List<RecordBatch> batches(File file) throws IOException {
        List<RecordBatch> batches = new ArrayList<>();
        MemoryRecords.readableRecords(ByteBuffer.wrap(Files.readAllBytes(file.toPath())))
            .batches().forEach(batches::add);
        return batches;
    }

    private static MetadataImage replay(MetadataImage base, List<RecordBatch> batches, long lastOffset) {
        MetadataDelta delta = new MetadataDelta.Builder().setImage(base).build();
        batches.stream().filter(batch -> !batch.isControlBatch()).forEach(batch -> batch.forEach(record -> {
            ByteBuffer value = record.value();
            ApiMessage message =
                MetadataRecordSerde.INSTANCE.read(new ByteBufferAccessor(value), value.remaining()).message();
            // Kafka's loader, not the delta, handles the records that begin and end a metadata transaction.
            if (!message.getClass().getSimpleName().endsWith("TransactionRecord")) {
                delta.replay(message);
            }
        }));
        return delta.apply(new MetadataProvenance(lastOffset, 0, 0, true));
    }
}
