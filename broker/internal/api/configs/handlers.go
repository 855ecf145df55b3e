package configs

import (
	"context"
	"log/slog"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/base/loggers"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Handlers serves the config APIs. Its fields must not change after serving begins.
type Handlers struct {
	// Forward sends a request to the active controller.
	Forward request.Handler
	// Image returns the committed metadata of this node.
	Image func() *metadata.Image
	// Config is the static configuration that the node was started with.
	Config *config.Static
	// CheckListeners, if not nil, validates the listeners' ports, TLS stores and SASL settings before a config change
	// is accepted. next is the broker configuration after the change, and altered lists the changed keys.
	CheckListeners func(ctx context.Context, next *config.Broker, altered []string) error
	// Loggers holds the log levels of this node.
	Loggers *loggers.Tree
	Logger  *slog.Logger
}

func (h *Handlers) nodeID() kafka.NodeID { return h.Config.Broker.NodeID }

// nodeResource returns the config resource of this node.
func (h *Handlers) nodeResource() metadata.ConfigResource {
	return metadata.ConfigResource{Type: metadata.ResourceBroker, Name: strconv.Itoa(int(h.nodeID()))}
}

// dynamicConfigs returns the cluster-wide and the per-broker dynamic configs of this node.
func (h *Handlers) dynamicConfigs(image *metadata.Image) (cluster, node map[string]string) {
	return image.Config(metadata.ConfigResource{Type: metadata.ResourceBroker}), image.Config(h.nodeResource())
}

// parseBrokerID parses the name of a broker or broker logger resource as a node ID.
func parseBrokerID(name string) (kafka.NodeID, error) {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return kafka.NoNode, kafka.Errorf(kerr.InvalidRequest, "Broker id must be an integer, but it is: %s", name)
	}
	return kafka.NodeID(id), nil
}

// resourceOf converts a resource type and name from a request to a metadata.ConfigResource.
func resourceOf(t kmsg.ConfigResourceType, name string) metadata.ConfigResource {
	return metadata.ConfigResource{Type: metadata.ResourceType(t), Name: name}
}

// aclResourceOf returns the ACL resource that controls access to the configs of a config resource.
func aclResourceOf(resource metadata.ConfigResource) request.Resource {
	switch resource.Type {
	case metadata.ResourceTopic:
		return request.Topic(resource.Name)
	case metadata.ResourceGroup:
		return request.Group(resource.Name)
	default:
		return request.Cluster
	}
}
