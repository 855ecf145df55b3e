package kafkatests;

import java.io.IOException;
import java.util.Properties;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.image.ConfigurationsImage;
import scala.Option;

/**
 * The value of BrokerServer.config: the static settings, overlaid with the dynamic ones in the metadata that the node
 * has applied. Tests use it to wait for a change. Unlike ConfigViews, it opens no connection to a Kafka listener,
 * because the tests of connection limits count them.
 */
public final class BrokerConfig {
    private final Node node;
    private KafkaConfig current;
    private Properties clusterWide = new Properties();
    private Properties perBroker = new Properties();

    BrokerConfig(Node node) {
        this.node = node;
    }

    /** Called by the rewritten BrokerServer.config. */
    public static KafkaConfig of(SharedServer shared) throws IOException {
        return Node.of(shared).brokerConfig.current();
    }

    synchronized KafkaConfig current() throws IOException {
        if (current == null) {
            // This is a copy, so that dynamic settings never reach the settings file of a restarted node.
            current = new KafkaConfig(node.config.props(), false);
            current.dynamicConfig().initialize(Option.empty());
        }
        ConfigurationsImage configs = node.metadata.image().configs();
        Properties newClusterWide = configs.configProperties(new ConfigResource(ConfigResource.Type.BROKER, ""));
        if (!newClusterWide.equals(clusterWide)) {
            clusterWide = newClusterWide;
            current.dynamicConfig().updateDefaultConfig(clusterWide, false);
        }
        int id = node.config.nodeId();
        Properties newPerBroker = configs.configProperties(new ConfigResource(ConfigResource.Type.BROKER, "" + id));
        if (!newPerBroker.equals(perBroker)) {
            perBroker = newPerBroker;
            current.dynamicConfig().updateBrokerConfig(id, perBroker, false);
        }
        return current;
    }
}
