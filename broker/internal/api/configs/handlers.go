package configs

import (
	"log/slog"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Handlers serve the config APIs. Their fields are set once, before serving.
type Handlers struct {
	// Forward hands a request to the active controller.
	Forward request.Handler
	// Image returns the committed metadata of this node.
	Image func() *metadata.Image
	// Config is what the node was started with.
	Config *config.Static
	// CheckStores, if not nil, says why the node could not use the certificates of the configuration
	// that it gets when these keys are altered.
	CheckStores func(next *config.Broker, altered []string) error
	// LogLevel is the level of the node's one logger, root; nil if it cannot be
	// changed.
	LogLevel *slog.LevelVar
	Logger   *slog.Logger
}

func (h *Handlers) nodeID() kafka.NodeID { return h.Config.Broker.NodeID }

// nodeResource names this node's configs.
func (h *Handlers) nodeResource() metadata.ConfigResource {
	return metadata.ConfigResource{Type: metadata.ResourceBroker, Name: strconv.Itoa(int(h.nodeID()))}
}

// dynamic returns the dynamic configs of all brokers and of this one.
func (h *Handlers) dynamic(image *metadata.Image) (cluster, node map[string]string) {
	return image.Config(metadata.ConfigResource{Type: metadata.ResourceBroker}), image.Config(h.nodeResource())
}

// parseBrokerID reads the name of a broker or broker logger resource.
func parseBrokerID(name string) (kafka.NodeID, error) {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return kafka.NoNode, kafka.Errorf(kerr.InvalidRequest, "Broker id must be an integer, but it is: %s", name)
	}
	return kafka.NodeID(id), nil
}

// resourceOf names a resource as the metadata does.
func resourceOf(t kmsg.ConfigResourceType, name string) metadata.ConfigResource {
	return metadata.ConfigResource{Type: metadata.ResourceType(t), Name: name}
}

// ownerOf gives what a client has rights on to whom the configs of a resource belong.
func ownerOf(resource metadata.ConfigResource) request.Resource {
	switch resource.Type {
	case metadata.ResourceTopic:
		return request.Topic(resource.Name)
	case metadata.ResourceGroup:
		return request.Group(resource.Name)
	default:
		return request.Cluster
	}
}
