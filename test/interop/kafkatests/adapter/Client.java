package kafkatests;

import java.io.IOException;
import java.lang.reflect.Constructor;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.function.Function;
import kafka.server.BrokerBlockingSender;
import kafka.server.KafkaConfig;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.server.IntegrationTestUtils;
import org.apache.kafka.server.network.BrokerEndPoint;

/** Sends the adapter's own requests to a node. Each call uses a new connection, and leaves no thread behind. */
record Client(Node node) {
    /** Sends a request to the inter-broker listener, with the broker's own credentials. */
    @SuppressWarnings("unchecked")
    <T extends AbstractResponse> T sendToBroker(AbstractRequest.Builder<?> request) throws Exception {
        try (Metrics metrics = new Metrics()) {
            BrokerBlockingSender sender = connect(metrics);
            try {
                return (T) sender.sendRequest(request).responseBody();
            } finally {
                sender.initiateClose();
                sender.close();
            }
        }
    }

    <T extends AbstractResponse> T sendToController(AbstractRequest request) throws IOException {
        return IntegrationTestUtils.connectAndReceive(request, node.settings.controllerPort());
    }

    /** Makes one call with an admin client of the broker, and returns its result. */
    <T> T brokerAdmin(Function<Admin, KafkaFuture<T>> call) throws Exception {
        if (node.config.interBrokerSecurityProtocol() != SecurityProtocol.PLAINTEXT) {
            throw new NotApplicable("uses the logs of a broker that requires a login");
        }
        return admin("bootstrap.servers", brokerPort(), call);
    }

    /** Makes one call with an admin client of the controller, and returns its result. */
    <T> T controllerAdmin(Function<Admin, KafkaFuture<T>> call) throws Exception {
        return admin("bootstrap.controllers", node.settings.controllerPort(), call);
    }

    private static <T> T admin(String bootstrapKey, int port, Function<Admin, KafkaFuture<T>> call) throws Exception {
        try (Admin admin = Admin.create(Map.of(bootstrapKey, "localhost:" + port))) {
            return call.apply(admin).get();
        } catch (ExecutionException e) {
            throw e.getCause() instanceof Exception cause ? cause : e;
        }
    }

    private BrokerBlockingSender connect(Metrics metrics) throws Exception {
        Map<String, Object> settings = new HashMap<>(node.brokerConfig.current().originals());
        // The harness sets a timeout that is too short for a TLS handshake on a busy machine.
        settings.remove("replica.socket.timeout.ms");
        KafkaConfig config = new KafkaConfig(settings, false);
        BrokerEndPoint broker = new BrokerEndPoint(config.nodeId(), "localhost", brokerPort());
        // The last parameter is a LogContext, whose package differs between Kafka versions.
        Constructor<?> constructor = BrokerBlockingSender.class.getConstructors()[0];
        Object logContext = constructor.getParameterTypes()[6].getConstructor().newInstance();
        return (BrokerBlockingSender)
            constructor.newInstance(broker, config, metrics, Time.SYSTEM, 0, "kafkatests", logContext);
    }

    private int brokerPort() {
        return node.settings.port(node.config.interBrokerListenerName().value());
    }
}
