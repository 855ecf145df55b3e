package streams

import (
	"bytes"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// This file implements topology descriptions (KIP-1331). A description lists the processors of a topology for tools,
// and has no effect on assignments. The coordinator asks a member for it in a heartbeat response.
//
// The description is a tagged field of the group's topology record. It is therefore replaced and deleted together with
// the topology, even by a coordinator that does not know the tag. The description epochs in the group's metadata record
// stay unchanged, because they tell Apache Kafka what its own plugin holds.

const (
	// maxDescriptionSize limits an encoded description, so that the topology record fits in a batch of the default
	// size. It allows about 5,000 processors.
	maxDescriptionSize = 512 << 10
	// descriptionRequestInterval is the minimum time between two requests for a group's description.
	descriptionRequestInterval = 30 * time.Second
	// oversizedRequestInterval applies instead after a description was too large.
	oversizedRequestInterval = time.Hour
)

// Description is a valid topology description. It is encoded as the body of a StreamsGroupTopologyDescriptionUpdate
// request of version 0 whose other fields are empty.
type Description []byte

// EncodeDescription returns the description in a request. It returns INVALID_REQUEST if the request is invalid
// regardless of the group's state.
func EncodeDescription(req *kmsg.StreamsGroupTopologyDescriptionUpdateRequest) (Description, error) {
	if err := common.ValidateIDs(req.Group, req.MemberID, nil, nil); err != nil {
		return nil, err
	}
	d := req.TopologyDescription
	for _, s := range d.Subtopologies {
		for _, n := range s.Nodes {
			if n.NodeType < protocol.SourceNode || n.NodeType > protocol.SinkNode {
				return nil, common.InvalidRequestf("Unknown topology node type: %d", n.NodeType)
			}
		}
	}
	for _, s := range d.GlobalStores {
		if s.Source.NodeType != protocol.SourceNode || s.Processor.NodeType != protocol.ProcessorNode {
			return nil, common.InvalidRequestf("Global store must be composed of a source and a processor node.")
		}
	}
	encoded := (&kmsg.StreamsGroupTopologyDescriptionUpdateRequest{TopologyDescription: d}).AppendTo(nil)
	if encoded == nil {
		return nil, common.InvalidRequestf("A name in a topology description may have at most 32767 bytes.")
	}
	return encoded, nil
}

// maybeRequestDescription reports whether the response to a heartbeat asks for the description. If so, it postpones the
// next request.
//
// Differs from Kafka: a member that joins a streams group is asked for the topology description even if one is stored.
// Kafka asks once per topology epoch, which Kafka Streams never raises, and so shows the processors of the first
// version after an upgrade.
func (g *Group) maybeRequestDescription(now time.Time, req *request) bool {
	wanted := g.topology.description == nil || req.MemberEpoch == common.JoinEpoch
	if !wanted || req.Version < 1 || !g.storesDescriptions() || g.isStale(req.MemberID) ||
		now.Before(g.nextDescriptionRequest) {
		return false
	}
	g.nextDescriptionRequest = now.Add(descriptionRequestInterval)
	return true
}

func (g *Group) storesDescriptions() bool { return g.Env.Broker().GroupStreamsDescriptionPlugin != "" }

// StoreDescription stores the description that a member has sent for a topology epoch. It retains d.
//
// Differs from Kafka: if group.streams.topology.description.plugin.class names any class, topology descriptions of up
// to 512 KiB are stored in __consumer_offsets. Kafka's only plugin loses them when the coordinator moves or restarts.
func (g *Group) StoreDescription(now time.Time, memberID string, topologyEpoch int32, d Description) error {
	switch _, err := g.Member(memberID); {
	case err != nil:
		return err
	case topologyEpoch != g.topology.Epoch:
		return common.InvalidRequestf("Topology epoch %d does not match the group's current topology epoch %d.",
			topologyEpoch, g.topology.Epoch)
	case len(d) > maxDescriptionSize:
		g.nextDescriptionRequest = now.Add(oversizedRequestInterval)
		return kafka.Errorf(kerr.StreamsTopologyDescriptionUpdateFailed,
			"The topology description has %d bytes, and the limit is %d. The application can run without it.",
			len(d), maxDescriptionSize)
	case !bytes.Equal(d, g.topology.description):
		g.Write(topologyType, "", &storedTopology{Topology: g.topology.Topology, Description: d})
	}
	return nil
}

// DescribeWithDescription is like Describe, but adds the topology description and its status.
func (g *Group) DescribeWithDescription() kmsg.StreamsGroupDescribeResponseGroup {
	d := g.Describe()
	var stored kmsg.StreamsGroupTopologyDescriptionUpdateRequest
	switch {
	case g.topology.description == nil || !g.storesDescriptions():
		d.TopologyDescriptionStatus = protocol.DescriptionNotStored
	case stored.ReadFrom(g.topology.description) != nil:
		d.TopologyDescriptionStatus = protocol.DescriptionError
	default:
		d.TopologyDescriptionStatus = protocol.DescriptionAvailable
		d.TopologyDescription = (*kmsg.StreamsGroupDescribeResponseGroupTopologyDescription)(
			&stored.TopologyDescription)
	}
	return d
}
