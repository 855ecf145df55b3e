package metadata

import (
	"cmp"
	"fmt"
)

// ResourceType is the type of a resource that has configs. The values are the config resource types of the Kafka
// protocol.
type ResourceType int8

// These are the types of resources that have configs.
const (
	ResourceTopic         ResourceType = 2
	ResourceBroker        ResourceType = 4
	ResourceBrokerLogger  ResourceType = 8
	ResourceClientMetrics ResourceType = 16
	ResourceGroup         ResourceType = 32
)

// String returns Kafka's name for the resource type.
func (t ResourceType) String() string {
	switch t {
	case ResourceTopic:
		return "TOPIC"
	case ResourceBroker:
		return "BROKER"
	case ResourceBrokerLogger:
		return "BROKER_LOGGER"
	case ResourceClientMetrics:
		return "CLIENT_METRICS"
	case ResourceGroup:
		return "GROUP"
	default:
		return "UNKNOWN"
	}
}

// ConfigResource identifies a resource that has configs. A broker resource with an empty name holds the defaults for
// all brokers.
type ConfigResource struct {
	Type ResourceType
	Name string
}

// String formats the resource as in Kafka's error messages.
func (r ConfigResource) String() string {
	return fmt.Sprintf("ConfigResource(type=%v, name='%s')", r.Type, r.Name)
}

func (r ConfigResource) compare(other ConfigResource) int {
	return cmp.Or(cmp.Compare(r.Type, other.Type), cmp.Compare(r.Name, other.Name))
}
