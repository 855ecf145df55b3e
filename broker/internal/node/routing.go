package node

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/routing"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// enableRouting makes the handlers keep the clients of diskless topics in their racks.
func (b *brokerServer) enableRouting(h *api.Handlers) {
	s := b.shared
	peers := b.brokerPeers()
	peers.ClientID = fmt.Sprintf("broker-%d-routing", s.nodeID())
	router := routing.New(routing.Options{
		Image:      b.replicas.Image,
		IsDiskless: b.isDiskless,
		Brokers:    peers,
	})
	s.tasks.OnClose(router.Close)
	b.meta.metadata.Subscribe(router.Follow)
	h.Topics.Router = router
	h.Records.Router = router
	h.Transactions.Router = router
	forwarded := routing.Handlers{
		kmsg.ListOffsets:          request.Adapt(h.Records.ListOffsets),
		kmsg.OffsetForLeaderEpoch: request.Adapt(h.Records.OffsetForLeaderEpoch),
		kmsg.DeleteRecords:        s.audit.RecordChanges(request.Adapt(h.Records.DeleteRecords)),
		kmsg.WriteTxnMarkers:      request.Adapt(h.Transactions.WriteTxnMarkers),
	}
	h.Cluster.Calls = append(h.Cluster.Calls,
		rpc.Handle(routing.ForwardCall, forwarded.Serve),
		rpc.Handle(routing.ExemptCall, router.Exempt))
}

func (b *brokerServer) isDiskless(topic string) bool {
	return b.shared.settings.Topic(topic).Tier.Diskless
}

// checkListenerRacks returns an error if moldau.diskless.listener.racks is invalid. It accepts unknown listeners,
// because a listener can be added while the broker runs.
func checkListenerRacks(c *config.Broker) error {
	for listener, rack := range c.Store.Diskless.ListenerRacks {
		switch {
		case listener == "" || rack == "":
			return fmt.Errorf("moldau.diskless.listener.racks has the incomplete entry %q: "+
				"write each entry as LISTENER:rack, such as ZONE_A:us-east-1a", listener+":"+rack)
		case listener == c.InterBrokerListener || c.IsControllerListener(listener):
			return fmt.Errorf("moldau.diskless.listener.racks sets a rack for the listener %s, which the nodes of all "+
				"racks use: add a separate listener for the clients of each rack", listener)
		}
	}
	return nil
}
