package kafkatests;

import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.function.Function;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.FetchResponseData;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsTopic;
import org.apache.kafka.common.message.ListOffsetsResponseData.ListOffsetsPartitionResponse;
import org.apache.kafka.common.message.ProduceRequestData;
import org.apache.kafka.common.message.ProduceRequestData.PartitionProduceData;
import org.apache.kafka.common.message.ProduceRequestData.TopicProduceData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.record.internal.FileRecords.TimestampAndOffset;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.FetchRequest;
import org.apache.kafka.common.requests.FetchResponse;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.requests.ListOffsetsResponse;
import org.apache.kafka.common.requests.ProduceRequest;
import org.apache.kafka.common.requests.ProduceResponse;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.server.IntegrationTestUtils;

/** The requests through which the adapter reads and changes a broker's logs. An error in a response is thrown. */
record LogRequests(Node node) {
    /** The last version of Produce and Fetch that identifies a topic by its name. */
    private static final short VERSION_WITH_NAMES = 12;

    /** Appends records on the leader, and returns when they are committed. */
    void produce(TopicPartition partition, MemoryRecords records) throws IOException {
        ProduceRequestData data = new ProduceRequestData().setAcks((short) -1).setTimeoutMs(30_000);
        data.topicData().add(new TopicProduceData().setName(partition.topic())
            .setPartitionData(List.of(new PartitionProduceData().setIndex(partition.partition()).setRecords(records))));
        ProduceResponse response = send(ProduceRequest.builder(data).build(VERSION_WITH_NAMES));
        Errors.forCode(response.data().responses().iterator().next().partitionResponses().get(0).errorCode())
            .maybeThrow();
    }

    /** Returns the high watermark of a leader or a follower. The offset must be in the log. */
    long highWatermark(TopicPartition partition, long offset) throws IOException {
        var wanted = new FetchRequest.PartitionData(Uuid.ZERO_UUID, offset, -1, 1, Optional.empty());
        FetchResponse response =
            send(FetchRequest.Builder.forConsumer(VERSION_WITH_NAMES, 0, 0, Map.of(partition, wanted)).build());
        FetchResponseData.PartitionData result = response.data().responses().get(0).partitions().get(0);
        Errors.forCode(result.errorCode()).maybeThrow();
        return result.highWatermark();
    }

    /** Returns the leader's offset for a timestamp, which may be one of the special values of ListOffsets. */
    Optional<TimestampAndOffset> offsetFor(TopicPartition partition, long timestamp) throws IOException {
        ListOffsetsTopic topic = new ListOffsetsTopic().setName(partition.topic()).setPartitions(
            List.of(new ListOffsetsPartition().setPartitionIndex(partition.partition()).setTimestamp(timestamp)));
        ListOffsetsResponse response = send(ListOffsetsRequest.Builder
            .forConsumer(true, IsolationLevel.READ_UNCOMMITTED).setTargetTimes(List.of(topic)).build());
        ListOffsetsPartitionResponse result = response.topics().get(0).partitions().get(0);
        Errors.forCode(result.errorCode()).maybeThrow();
        Optional<Integer> epoch = Optional.of(result.leaderEpoch()).filter(known -> known >= 0);
        return result.offset() < 0 ? Optional.empty()
            : Optional.of(new TimestampAndOffset(result.timestamp(), result.offset(), epoch));
    }

    /** Makes one call with a new admin client, and returns its result. */
    <T> T admin(Function<Admin, KafkaFuture<T>> call) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", "localhost:" + port()))) {
            return call.apply(admin).get();
        } catch (ExecutionException e) {
            throw e.getCause() instanceof Exception cause ? cause : e;
        }
    }

    private <T extends AbstractResponse> T send(AbstractRequest request) throws IOException {
        return IntegrationTestUtils.connectAndReceive(request, port());
    }

    private int port() {
        if (node.config.interBrokerSecurityProtocol() != SecurityProtocol.PLAINTEXT) {
            throw new NotApplicable("uses the logs of a broker that requires a login");
        }
        return node.settings.port(node.config.interBrokerListenerName().value());
    }
}
