package broker

import (
	"net/http"
	"slices"

	"moldau.dev/moldau/broker/internal/clientmetrics"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/internal/kafka/config"
)

// followSubscriptions has the node take in the metrics of clients that the metadata subscribes to.
func (n *Node) followSubscriptions() {
	b := n.settings.static.Broker
	options := clientmetrics.Options{MaxBytes: b.TelemetryMaxBytes, MaxSeries: b.MetricsMaxClientSeries, Logger: n.logger}
	if b.TelemetryURL != "" && b.IsBroker {
		options.Forwarder = clientmetrics.NewForwarder(clientmetrics.Receiver{
			URL: b.TelemetryURL, Headers: b.TelemetryHeaders, Transport: &http.Transport{Proxy: http.ProxyFromEnvironment},
			NodeID: b.NodeID, ClusterID: n.dirs.clusterID,
		}, n.logger)
		n.run("telemetry forwarder", options.Forwarder.Run)
	}
	m := clientmetrics.New(options)
	m.SetSubscriptions(subscriptionsOf(n.metadata.Image()))
	n.metadata.Subscribe(func(delta *metadata.Delta, image *metadata.Image) {
		if slices.ContainsFunc(delta.Configs(), isSubscription) {
			m.SetSubscriptions(subscriptionsOf(image))
		}
	})
	n.metrics.Attach(func(s *metrics.Sources) { s.Telemetry = m })
	n.telemetry = m
}

func isSubscription(r metadata.ConfigResource) bool { return r.Type == metadata.ResourceClientMetrics }

func subscriptionsOf(image *metadata.Image) (all []*config.ClientMetrics) {
	for resource, values := range image.Configs() {
		if isSubscription(resource) {
			// Apache Kafka's controllers allow expressions that RE2 has not: they match nobody.
			if s, err := config.ResolveClientMetrics(values); err == nil {
				all = append(all, s)
			}
		}
	}
	return all
}
