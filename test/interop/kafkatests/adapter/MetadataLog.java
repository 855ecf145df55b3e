package kafkatests;

import java.io.File;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.metadata.MetadataRecordSerde;

/** The metadata that a Moldau node has applied: the node's own files, replayed by Kafka's code. */
final class MetadataLog {
    private final Node node;
    private MetadataImage image = MetadataImage.EMPTY;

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

    private void catchUp() throws IOException {
        List<File> segments = files(".log");
        List<File> snapshots = files(".checkpoint");
        if (!segments.isEmpty() && offset(segments.get(0)) > image.offset() + 1 && !snapshots.isEmpty()) {
            File latest = snapshots.get(snapshots.size() - 1);
            image = replay(MetadataImage.EMPTY, batches(latest), offset(latest) - 1);
        }
        List<RecordBatch> unread = new ArrayList<>();
        for (File segment : segments) {
            batches(segment).stream().filter(batch -> batch.baseOffset() > image.offset()).forEach(unread::add);
        }
        if (unread.isEmpty() || unread.get(0).baseOffset() != image.offset() + 1) {
            return;
        }
        long applied = node.appliedOffset();
        unread.removeIf(batch -> batch.lastOffset() > applied);
        if (!unread.isEmpty()) {
            image = replay(image, unread, unread.get(unread.size() - 1).lastOffset());
        }
    }

    private List<File> files(String suffix) {
        File[] files = new File(node.config.metadataLogDir(), "__cluster_metadata-0")
            .listFiles((dir, name) -> name.matches("\\d{20}.*") && name.endsWith(suffix));
        return files == null ? List.of() : Stream.of(files).sorted().toList();
    }

    /** Returns the base offset of a segment, or the end offset of a snapshot. */
    private static long offset(File file) {
        return Long.parseLong(file.getName().substring(0, 20));
    }

    /** Returns the complete batches of a file. The node may be writing the last one. */
    static List<RecordBatch> batches(File file) throws IOException {
        List<RecordBatch> batches = new ArrayList<>();
        MemoryRecords.readableRecords(ByteBuffer.wrap(Files.readAllBytes(file.toPath()))).batches().forEach(batches::add);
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
