package kafkatests;

import java.io.IOException;
import java.lang.reflect.Constructor;
import java.lang.reflect.RecordComponent;
import java.net.InetAddress;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.common.metrics.Sensor;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.image.ClientQuotaImage;
import org.objenesis.ObjenesisHelper;
import scala.Option;

/**
 * Views of the quotas and limits in the metadata that a node has applied. Tests mostly wait for them, and then check
 * that the node throttles their clients.
 */
record QuotaViews(Node node) {
    /** Stands for a part that a quota entity does not have. As in Kafka, null stands for the default. */
    private static final String ABSENT = "\0";

    /** QuotaManagers is a record, which a view cannot extend. */
    Object quotaManagers(Class<?> type) throws Exception {
        RecordComponent[] components = type.getRecordComponents();
        Object[] managers = new Object[components.length];
        for (int i = 0; i < components.length; i++) {
            managers[i] = manager(components[i].getName(), components[i].getType());
        }
        Constructor<?> constructor =
            type.getConstructor(Stream.of(components).map(RecordComponent::getType).toArray(Class[]::new));
        return constructor.newInstance(managers);
    }

    Object connectionQuotas(Class<?> type) throws Exception {
        return new View(type)
            .on("connectionRateForIp", (args, result) -> connectionRate((InetAddress) args[0]))
            .on("maxConnectionsPerIpOverrideForIp", (args, result) -> Option.apply(override((InetAddress) args[0])))
            .on("maxConnectionsPerIpForIp", (args, result) -> maxConnections((InetAddress) args[0]))
            .build();
    }

    /** Returns the number of connections to the broker's listeners. All clients of a test have the same address. */
    int connectionCount() {
        return (int) node.metrics().samples("kafka_server_socket_server_metrics_connection_count").stream()
            .filter(sample -> !node.config.controllerListenerNames().contains(sample.labels().get("listener")))
            .mapToDouble(Scrape.Sample::value).sum();
    }

    private Object manager(String name, Class<?> type) throws Exception {
        return switch (name) {
            case "produce" -> clientQuotas(type, "producer_byte_rate");
            case "fetch" -> clientQuotas(type, "consumer_byte_rate");
            case "request" -> clientQuotas(type, "request_percentage");
            case "controllerMutation" -> clientQuotas(type, "controller_mutation_rate");
            case "leader", "follower" -> replicationQuota(type, name + ".replication.throttled.rate")
                .on("isThrottled", (args, result) -> isThrottled(name, (TopicPartition) args[0]))
                .build();
            case "alterLogDirs" -> replicationQuota(type, "replica.alter.log.dirs.io.max.bytes.per.second").build();
            case "clientQuotaCallbackPlugin" -> Optional.empty();
            default -> new View(type).build();
        };
    }

    /** The tests use a sensor only as a lock while they read a metric. */
    private Object clientQuotas(Class<?> type, String key) throws Exception {
        Sensor lock = ObjenesisHelper.newInstance(Sensor.class);
        return new View(type)
            .on("quota", (args, result) -> Quota.upperBound(clientQuota(key,
                args[0] instanceof KafkaPrincipal user ? user.getName() : (String) args[0], (String) args[1])))
            .on("exemptSensor", () -> lock)
            .on("getOrCreateQuotaSensors", (args, sensors) -> {
                node.serverMetrics.addThrottleTime((String) args[1]);
                return sensors.getConstructors()[0].newInstance(Map.of(), lock, lock);
            })
            .build();
    }

    /** Returns the quota of the most specific entity that matches the client. */
    private double clientQuota(String key, String user, String clientId) throws IOException {
        Map<ClientQuotaEntity, ClientQuotaImage> entities = node.metadata.image().clientQuotas().entities();
        for (String userPart : Arrays.asList(user, null, ABSENT)) {
            for (String clientPart : Arrays.asList(clientId, null, ABSENT)) {
                Map<String, String> parts = new HashMap<>();
                parts.put(ClientQuotaEntity.USER, userPart);
                parts.put(ClientQuotaEntity.CLIENT_ID, clientPart);
                parts.values().removeIf(ABSENT::equals);
                Double quota = quota(entities, parts, key);
                if (quota != null) {
                    return quota;
                }
            }
        }
        return Long.MAX_VALUE;
    }

    private int connectionRate(InetAddress address) throws IOException {
        Map<ClientQuotaEntity, ClientQuotaImage> entities = node.metadata.image().clientQuotas().entities();
        return Stream.of(address.getHostAddress(), null)
            .map(ip -> quota(entities, Collections.singletonMap(ClientQuotaEntity.IP, ip), "connection_creation_rate"))
            .filter(Objects::nonNull).findFirst().map(Double::intValue).orElse(Integer.MAX_VALUE);
    }

    private static Double quota(Map<ClientQuotaEntity, ClientQuotaImage> all, Map<String, String> entity, String key) {
        return all.getOrDefault(new ClientQuotaEntity(entity), ClientQuotaImage.EMPTY).quotas().get(key);
    }

    private int maxConnections(InetAddress address) throws IOException {
        return Objects.requireNonNullElse(override(address),
            Integer.valueOf(brokerSetting("max.connections.per.ip", Integer.MAX_VALUE)));
    }

    private Integer override(InetAddress address) throws IOException {
        for (String entry : brokerSetting("max.connections.per.ip.overrides", "").split(",")) {
            int colon = entry.lastIndexOf(':');
            if (colon > 0 && InetAddress.getByName(entry.substring(0, colon)).equals(address)) {
                return Integer.valueOf(entry.substring(colon + 1));
            }
        }
        return null;
    }

    private View replicationQuota(Class<?> type, String key) {
        return new View(type).on("upperBound", () -> Long.valueOf(brokerSetting(key, Long.MAX_VALUE)));
    }

    private boolean isThrottled(String role, TopicPartition partition) throws IOException {
        List<String> replicas = List.of(settings(ConfigResource.Type.TOPIC, partition.topic())
            .getOrDefault(role + ".replication.throttled.replicas", "").split(","));
        return replicas.contains("*") || replicas.contains(partition.partition() + ":" + node.config.nodeId());
    }

    /** Returns a dynamic setting of this broker or of all brokers. */
    private String brokerSetting(String key, Object unset) throws IOException {
        return settings(ConfigResource.Type.BROKER, String.valueOf(node.config.nodeId()))
            .getOrDefault(key, settings(ConfigResource.Type.BROKER, "").getOrDefault(key, unset.toString()));
    }

    private Map<String, String> settings(ConfigResource.Type type, String name) throws IOException {
        return node.metadata.image().configs().configMapForResource(new ConfigResource(type, name));
    }
}
