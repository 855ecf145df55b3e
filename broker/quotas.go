package broker

import (
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/quota"
	"moldau.dev/moldau/broker/internal/quota/rate"
)

// followQuotas has the node hold clients to the quotas in the metadata.
func (n *Node) followQuotas() {
	b := n.settings.static.Broker
	n.quotas = quota.New(rate.Windows{Number: b.QuotaWindowNum, Size: b.QuotaWindowSize},
		rate.Windows{Number: b.ControllerQuotaWindowNum, Size: b.ControllerQuotaWindowSize}, n.logger)
	n.quotas.Follow(n.metadata.Image())
	n.metadata.Subscribe(func(delta *metadata.Delta, image *metadata.Image) {
		if delta.ClientQuotasChanged() {
			n.quotas.Follow(image)
		}
	})
	n.metrics.Attach(func(s *metrics.Sources) { s.Quotas = n.quotas })
}

// localController returns the way of clients' requests to this node's own controller.
func (n *Node) localController() *channel.Local {
	local := channel.NewLocal(n.quorum)
	local.Quotas = n.quotas
	return local
}
