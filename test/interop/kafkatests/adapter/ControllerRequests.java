package kafkatests;

import java.io.IOException;
import java.net.InetAddress;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.BrokerRegistrationRequestData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.BrokerRegistrationRequest;
import org.apache.kafka.common.requests.BrokerRegistrationResponse;
import org.apache.kafka.common.requests.EnvelopeRequest;
import org.apache.kafka.common.requests.EnvelopeResponse;
import org.apache.kafka.common.requests.IncrementalAlterConfigsRequest;
import org.apache.kafka.common.requests.IncrementalAlterConfigsResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder;
import org.apache.kafka.metadata.BrokerRegistrationReply;
import org.apache.kafka.server.IntegrationTestUtils;

/** Sends the changes that tests make directly on Kafka's controller object to the node as requests. */
record ControllerRequests(Node node) {
    Object registerBroker(Object[] args, Class<?> type) throws Exception {
        BrokerRegistrationResponse response = IntegrationTestUtils.connectAndReceive(
            new BrokerRegistrationRequest.Builder((BrokerRegistrationRequestData) args[1]).build(),
            node.settings.controllerPort());
        Errors.forCode(response.data().errorCode()).maybeThrow();
        return CompletableFuture.completedFuture(new BrokerRegistrationReply(response.data().brokerEpoch()));
    }

    @SuppressWarnings("unchecked")
    Object incrementalAlterConfigs(Object[] args, Class<?> type) throws Exception {
        var resources = (Map<ConfigResource, Map<String, Map.Entry<AlterConfigOp.OpType, String>>>) args[1];
        Map<ConfigResource, Collection<AlterConfigOp>> changes = new HashMap<>();
        resources.forEach((resource, settings) -> {
            changes.put(resource, new ArrayList<>());
            settings.forEach((key, op) ->
                changes.get(resource).add(new AlterConfigOp(new ConfigEntry(key, op.getValue()), op.getKey())));
        });
        var request = new IncrementalAlterConfigsRequest.Builder(changes.keySet(), changes, (boolean) args[2]).build();
        var response = (IncrementalAlterConfigsResponse) forward(request);
        return CompletableFuture.completedFuture(IncrementalAlterConfigsResponse.fromResponseData(response.data()));
    }

    /** Sends a request as a broker does. A controller accepts the settings of other nodes only in this form. */
    private AbstractResponse forward(AbstractRequest request) throws IOException {
        RequestHeader header = new RequestHeader(request.apiKey(), request.version(), "adapter", 0);
        EnvelopeRequest envelope = new EnvelopeRequest.Builder(request.serializeWithHeader(header),
            new DefaultKafkaPrincipalBuilder(null, null).serialize(KafkaPrincipal.ANONYMOUS),
            InetAddress.getLoopbackAddress().getAddress()).build();
        EnvelopeResponse response = IntegrationTestUtils.connectAndReceive(envelope, node.settings.controllerPort());
        response.error().maybeThrow();
        return AbstractResponse.parseResponse(response.responseData(), header);
    }
}
