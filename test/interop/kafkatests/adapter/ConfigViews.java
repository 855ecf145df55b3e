package kafkatests;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsRequestData.DescribeConfigsResource;
import org.apache.kafka.common.message.DescribeConfigsResponseData.DescribeConfigsResourceResult;
import org.apache.kafka.common.message.DescribeConfigsResponseData.DescribeConfigsResult;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.DescribeConfigsRequest;
import org.apache.kafka.common.requests.DescribeConfigsResponse;
import org.apache.kafka.common.requests.DescribeConfigsResponse.ConfigSource;
import org.apache.kafka.coordinator.group.GroupConfig;
import org.apache.kafka.storage.internals.log.LogConfig;

/** Views of the effective settings of a broker, a topic or a group, as the broker reports them in DescribeConfigs. */
record ConfigViews(Node node) {
    LogConfig topic(String name) throws Exception {
        List<DescribeConfigsResourceResult> entries = describe(ConfigResource.Type.TOPIC, name);
        // In Kafka, a log's configuration is built from parsed values, and tests compare their text.
        Map<String, ?> parsed = new LogConfig(values(entries)).values();
        return new LogConfig(parsed, values(from(ConfigSource.TOPIC_CONFIG, entries)).keySet());
    }

    /** Returns the settings of a topic that has none of its own. */
    LogConfig topicDefaults() throws Exception {
        Map<String, String> settings = broker();
        // DescribeConfigs lists this key's default, but KafkaConfig rejects it next to inter.broker.listener.name.
        settings.remove("security.inter.broker.protocol");
        return new LogConfig(new KafkaConfig(settings, false).extractLogConfigMap());
    }

    /** Returns the settings that the group overrides. As in Kafka, the result is empty if there are none. */
    Optional<GroupConfig> group(String id) throws Exception {
        Map<String, String> own = values(from(ConfigSource.GROUP_CONFIG, describe(ConfigResource.Type.GROUP, id)));
        return own.isEmpty() ? Optional.empty() : Optional.of(new GroupConfig(own));
    }

    /** Returns the broker's settings without its secrets. */
    Map<String, String> broker() throws Exception {
        return values(describe(ConfigResource.Type.BROKER, "" + node.config.nodeId()));
    }

    private List<DescribeConfigsResourceResult> describe(ConfigResource.Type type, String name) throws Exception {
        var resource =
            new DescribeConfigsResource().setResourceType(type.id()).setResourceName(name).setConfigurationKeys(null);
        var request =
            new DescribeConfigsRequest.Builder(new DescribeConfigsRequestData().setResources(List.of(resource)));
        DescribeConfigsResponse response = new Client(node).sendToBroker(request);
        DescribeConfigsResult result = response.data().results().get(0);
        Errors.forCode(result.errorCode()).maybeThrow();
        return result.configs();
    }

    private static List<DescribeConfigsResourceResult> from(ConfigSource source,
        List<DescribeConfigsResourceResult> entries) {
        return entries.stream().filter(entry -> entry.configSource() == source.id()).toList();
    }

    private static Map<String, String> values(List<DescribeConfigsResourceResult> entries) {
        return entries.stream().filter(entry -> entry.value() != null)
            .collect(Collectors.toMap(DescribeConfigsResourceResult::name, DescribeConfigsResourceResult::value));
    }
}
