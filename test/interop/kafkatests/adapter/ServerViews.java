package kafkatests;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import kafka.server.ControllerServer;
import kafka.server.SharedServer;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.properties.MetaProperties;
import org.apache.kafka.metadata.properties.PropertiesUtils;
import org.apache.kafka.metadata.util.BatchFileWriter;
import org.apache.kafka.server.common.KRaftVersion;

/**
 * Answers the calls that tests make on Kafka's server objects. Tests mostly use them to wait for a state. A view shows
 * only what the Moldau process has produced: its metadata log, its metrics, its files and its responses.
 */
public final class ServerViews {
    private final Node node;

    private ServerViews(Node node) {
        this.node = node;
    }

    /** Called by the rewritten methods of BrokerServer, ControllerServer and SharedServer. */
    public static Object call(SharedServer shared, Object server, String method, Object[] args, Class<?> type)
        throws Exception {
        return new ServerViews(Node.of(shared)).answer(server, method, args, type);
    }

    private Object answer(Object server, String method, Object[] args, Class<?> type) throws Exception {
        return switch (method) {
            case "startup" -> start(server);
            case "shutdown" -> stop(server);
            case "awaitShutdown" -> null;
            case "isShutdown" -> !node.isBrokerUp();
            case "brokerState" -> brokerState();
            case "boundPort" -> boundPort(args, type);
            case "socketServer" -> socketServer(type);
            case "lifecycleManager" -> lifecycleManager(type);
            case "dataPlaneRequestProcessor" -> requestProcessor(type);
            case "groupCoordinator" -> groupCoordinator(type);
            case "metadataCache" -> metadataCache(node);

            case "logManager" -> new LogViews(node).logManager(type);
            case "replicaManager" -> new LogViews(node).replicaManager(type);
            case "remoteLogManagerOpt" -> TierViews.remoteLogManager(node);
            case "logDirFailureChannel" -> new LogViews(node).logDirFailureChannel(type);

            case "controller" -> new ControllerViews(node).controller();
            case "raftManager" -> new ControllerViews(node).raftManager(type);
            case "loader" -> new ControllerViews(node).loader(type);
            case "snapshotEmitter" -> new ControllerViews(node).snapshotEmitter(type);
            case "registrationsPublisher" -> new ControllerViews(node).registrationsPublisher(type);

            case "authorizerPlugin" -> new SecurityViews(node).authorizer();
            case "credentialProvider" -> new SecurityViews(node).credentialProvider(type);
            case "tokenCache" -> new SecurityViews(node).tokenCache(type);

            case "metrics" -> node.serverMetrics.current();
            case "brokerTopicStats" -> MetricViews.brokerTopicStats(node, type);
            case "quotaManagers" -> new QuotaViews(node).quotaManagers(type);

            default -> throw new NotApplicable("uses " + server.getClass().getSimpleName() + "." + method);
        };
    }

    static Object metadataCache(Node node) throws Exception {
        KRaftMetadataCache cache = new KRaftMetadataCache(node.config.nodeId(), () -> KRaftVersion.KRAFT_VERSION_0);
        return new View(KRaftMetadataCache.class).otherwise(() -> {
            cache.setImage(node.metadata.image());
            return cache;
        }).build();
    }

    private Object start(Object server) throws Exception {
        if (server instanceof ControllerServer controller) {
            writeBootstrapMetadata(controller);
            writeDirectoryId();
            node.startController();
            controller.socketServerFirstBoundPortFuture().complete(node.settings.controllerPort());
        } else {
            node.startBroker();
        }
        return null;
    }

    /** Kafka 4.3's test kit leaves a test's feature levels out of the formatted file, and passes them in memory. */
    private void writeBootstrapMetadata(ControllerServer controller) throws IOException {
        Path file = Path.of(node.config.metadataLogDir(), "bootstrap.checkpoint");
        if (Files.deleteIfExists(file)) {
            try (BatchFileWriter writer = BatchFileWriter.open(file)) {
                writer.append(controller.bootstrapMetadata().records());
            }
        }
    }

    /** The test kit formats a controller with one directory ID, but gives its Raft client another one in memory. */
    private void writeDirectoryId() throws IOException {
        String dir = node.config.metadataLogDir();
        MetaProperties inMemory = node.shared.metaPropsEnsemble().logDirProps().get(dir);
        Path file = Path.of(dir, "meta.properties");
        if (inMemory != null && Files.exists(file) && !node.metadata.exists()) {
            PropertiesUtils.writePropertiesFile(inMemory.toProperties(), file.toString(), false);
        }
    }

    private Object stop(Object server) throws Exception {
        if (server instanceof ControllerServer) {
            node.stopController();
        } else {
            node.stopBroker();
        }
        return null;
    }

    /** Kafka's broker stays in the state SHUTTING_DOWN after it has stopped. */
    private BrokerState brokerState() {
        return node.isBrokerUp() ? BrokerState.RUNNING : BrokerState.SHUTTING_DOWN;
    }

    private Object boundPort(Object[] args, Class<?> type) {
        return node.settings.port(((ListenerName) args[0]).value());
    }

    private Object socketServer(Class<?> type) throws Exception {
        return new View(type)
            .on("boundPort", this::boundPort)
            .on("config", node.brokerConfig::current)
            .on("connectionCount", new QuotaViews(node)::connectionCount)
            .on("connectionQuotas", (args, result) -> new QuotaViews(node).connectionQuotas(result))
            .build();
    }

    private Object lifecycleManager(Class<?> type) throws Exception {
        return new View(type)
            .on("state", this::brokerState)
            .on("brokerEpoch", () -> node.metadata.image().cluster().broker(node.config.nodeId()).epoch())
            .build();
    }

    private Object requestProcessor(Class<?> type) throws Exception {
        return new View(type)
            .on("metadataCache", () -> metadataCache(node))
            .on("authorizerPlugin", new SecurityViews(node)::authorizer)
            .on("brokerId", node.config::nodeId)
            .on("quotas", (args, result) -> new QuotaViews(node).quotaManagers(result))
            .on("isConsumerGroupProtocolEnabled", this::isConsumerGroupProtocolEnabled)
            .build();
    }

    private boolean isConsumerGroupProtocolEnabled() throws IOException {
        return node.config.getList("group.coordinator.rebalance.protocols").contains("consumer")
            && node.metadata.image().features().finalizedVersions().getOrDefault("group.version", (short) 0) > 0;
    }

    private Object groupCoordinator(Class<?> type) throws Exception {
        return new View(type)
            .on("groupConfig", (args, result) -> new ConfigViews(node).group((String) args[0]))
            .on("groupMetadataTopicConfigs", this::offsetsTopicSettings)
            .build();
    }

    /**
     * The harness asks for these settings when it creates the offsets topic itself. No test checks them. Kafka 4.3
     * expects Properties, and 4.4 any map.
     */
    private Properties offsetsTopicSettings() {
        Properties settings = new Properties();
        settings.put("cleanup.policy", "compact");
        settings.put("compression.type", "producer");
        settings.put("segment.bytes", node.config.getInt("offsets.topic.segment.bytes").toString());
        return settings;
    }
}
