package kafkatests;

import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.OptionalInt;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.ApiError;
import org.apache.kafka.controller.QuorumController;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.image.TopicImage;
import org.apache.kafka.raft.LeaderAndEpoch;
import org.apache.kafka.raft.LogOffsetMetadata;

/** Views of a node's controller and of its place in the quorum. */
record ControllerViews(Node node) {
    private static final String RAFT = "kafka_server_raft_metrics_";

    Object controller() throws Exception {
        return new View(QuorumController.class)
            .on("nodeId", node.config::nodeId)
            .on("isActive", () -> node.metrics().value("kafka_controller_kafkacontroller_activecontrollercount") == 1)
            .on("waitForReadyBrokers", (args, result) -> awaitBrokers((int) args[0]))
            .on("findAllTopicIds", () -> CompletableFuture.completedFuture(topicIds()))
            .on("findTopicIds", (args, result) -> findTopicIds((Collection<?>) args[1]))
            .on("registerBroker", new ControllerRequests(node)::registerBroker)
            .on("incrementalAlterConfigs", new ControllerRequests(node)::incrementalAlterConfigs)
            .build();
    }

    Object raftManager(Class<?> type) throws Exception {
        return new View(type)
            .on("raftLog", (args, log) -> new View(log)
                .on("endOffset", () -> new LogOffsetMetadata((long) node.metrics().value(RAFT + "log_end_offset")))
                .on("latestSnapshotId", node.metadata::latestSnapshotId)
                .on("latestSnapshot", node.metadata::latestSnapshot)
                .build())
            .on("client", (args, client) -> new View(client)
                .on("leaderAndEpoch", this::leaderAndEpoch)
                .on("shutdown", this::leaveQuorum)
                .build())
            .on("shutdown", this::leaveQuorum)
            .build();
    }

    Object snapshotEmitter(Class<?> type) throws Exception {
        return new View(type)
            .on("metrics", (args, metrics) -> new View(metrics)
                .on("latestSnapshotGeneratedBytes", node.metadata::latestSnapshotSize)
                .build())
            .build();
    }

    Object registrationsPublisher(Class<?> type) throws Exception {
        return new View(type).on("controllers", () -> node.metadata.image().cluster().controllers()).build();
    }

    /** As in Kafka, a node that is not running has no loader. */
    Object loader(Class<?> type) throws Exception {
        return node.isRunning() ? new View(type).on("lastAppliedOffset", node::appliedOffset).build() : null;
    }

    /** Tests stop a controller's Raft client to cause an election. The nearest equivalent is to stop the process. */
    private Object leaveQuorum() throws Exception {
        node.stopController();
        return CompletableFuture.completedFuture(null);
    }

    private Object awaitBrokers(int count) throws Exception {
        node.await(() -> node.metadata.image().cluster().brokers().values().stream()
            .filter(broker -> !broker.fenced()).count() >= count);
        return CompletableFuture.completedFuture(null);
    }

    private Map<String, Uuid> topicIds() throws Exception {
        return node.metadata.image().topics().topicsByName().values().stream()
            .collect(Collectors.toMap(TopicImage::name, TopicImage::id));
    }

    private Object findTopicIds(Collection<?> names) throws Exception {
        Map<String, Uuid> ids = topicIds();
        Map<Object, ResultOrError<Uuid>> results = new HashMap<>();
        for (Object name : names) {
            results.put(name, ids.containsKey(name) ? new ResultOrError<>(ids.get(name))
                : new ResultOrError<>(new ApiError(Errors.UNKNOWN_TOPIC_OR_PARTITION)));
        }
        return CompletableFuture.completedFuture(results);
    }

    private LeaderAndEpoch leaderAndEpoch() {
        Scrape metrics = node.metrics();
        double leader = metrics.value(RAFT + "current_leader");
        return new LeaderAndEpoch(leader >= 0 ? OptionalInt.of((int) leader) : OptionalInt.empty(),
            (int) metrics.value(RAFT + "current_epoch"));
    }
}
