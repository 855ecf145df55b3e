package metadata

import (
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/kafka"
)

// awaitsSharePrefix, followed by a broker ID, is the name of the config that marks a broker which has not received its
// share of the replicas yet. Like a decommission, it is stored where clients cannot see it.
const awaitsSharePrefix = "moldau.balancer.awaits.share."

// AwaitShareRecord returns the metadata record that tells the balancer to give a broker its share of the replicas.
func AwaitShareRecord(id kafka.NodeID) *ConfigRecord {
	r := EndAwaitShareRecord(id)
	r.Value = new("true")
	return r
}

// EndAwaitShareRecord returns the metadata record that undoes AwaitShareRecord.
func EndAwaitShareRecord(id kafka.NodeID) *ConfigRecord {
	return &ConfigRecord{
		ResourceType: decommissionResource.Type,
		ResourceName: decommissionResource.Name,
		Name:         awaitsSharePrefix + strconv.Itoa(int(id)),
	}
}

// IsAwaitShare reports whether the record was returned by AwaitShareRecord or EndAwaitShareRecord.
func (r *ConfigRecord) IsAwaitShare() bool {
	return ConfigResource{r.ResourceType, r.ResourceName} == decommissionResource &&
		strings.HasPrefix(r.Name, awaitsSharePrefix)
}

// BrokersAwaitingShare returns the brokers that have not received their share of the replicas yet, sorted by ID.
func (im *Image) BrokersAwaitingShare() []kafka.NodeID {
	var ids []kafka.NodeID
	for name := range im.Config(decommissionResource) {
		if suffix, ok := strings.CutPrefix(name, awaitsSharePrefix); ok {
			if id, err := strconv.ParseInt(suffix, 10, 32); err == nil {
				ids = append(ids, kafka.NodeID(id))
			}
		}
	}
	slices.Sort(ids)
	return ids
}
