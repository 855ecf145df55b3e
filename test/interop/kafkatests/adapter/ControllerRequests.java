package kafkatests;

import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.AlterConfigsOptions;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.BrokerRegistrationRequestData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.ApiError;
import org.apache.kafka.common.requests.BrokerRegistrationRequest;
import org.apache.kafka.common.requests.BrokerRegistrationResponse;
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
        Map<ConfigResource, ApiError> results = new HashMap<>();
        resources.forEach((resource, settings) -> {
            changes.put(resource, new ArrayList<>());
            settings.forEach((key, op) ->
                changes.get(resource).add(new AlterConfigOp(new ConfigEntry(key, op.getValue()), op.getKey())));
            results.put(resource, ApiError.NONE);
        });
        AlterConfigsOptions options = new AlterConfigsOptions().validateOnly((boolean) args[2]);
        String address = "localhost:" + node.settings.controllerPort();
        try (Admin admin = Admin.create(Map.of("bootstrap.controllers", address))) {
            admin.incrementalAlterConfigs(changes, options).all().get();
        }
        return CompletableFuture.completedFuture(results);
    }
}
