// Package clients serves the APIs that clients use to push their own metrics (KIP-714). These APIs require no
// permission.
//
// In Apache Kafka: KafkaApis.handleGetTelemetrySubscriptionsRequest and handlePushTelemetryRequest.
package clients

import (
	"context"
	"net"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/clientmetrics"
	"moldau.dev/moldau/internal/kafka"
)

// Handlers serves the client telemetry APIs.
type Handlers struct{ Telemetry *clientmetrics.Manager }

// Enabled reports whether the telemetry APIs should be advertised. It returns false if h is nil.
func (h *Handlers) Enabled() bool { return h != nil && h.Telemetry.Enabled() }

// GetTelemetrySubscriptions returns the metrics that a client should push, and the push interval.
func (h *Handlers) GetTelemetrySubscriptions(
	_ context.Context, rc *request.Context, req *kmsg.GetTelemetrySubscriptionsRequest,
) (*kmsg.GetTelemetrySubscriptionsResponse, error) {
	return h.Telemetry.Subscribe(clientOf(rc, req.ClientInstanceID))
}

// PushTelemetry accepts the metrics that a client pushes.
func (h *Handlers) PushTelemetry(
	ctx context.Context, rc *request.Context, req *kmsg.PushTelemetryRequest,
) (*kmsg.PushTelemetryResponse, error) {
	return req.ResponseKind().(*kmsg.PushTelemetryResponse),
		h.Telemetry.Push(ctx, clientOf(rc, req.ClientInstanceID), req)
}

func clientOf(rc *request.Context, instanceID kafka.UUID) clientmetrics.Client {
	software := rc.Conn.Software()
	// Ignore the error. The port stays empty if the client's address has no port, as on an in-memory connection.
	_, port, _ := net.SplitHostPort(rc.Conn.RemoteAddr().String())
	return clientmetrics.Client{
		InstanceID: instanceID, ID: rc.ClientID, SoftwareName: software.Name, SoftwareVersion: software.Version,
		Address: strings.TrimPrefix(rc.ClientHost, "/"), Port: port, Principal: rc.Principal,
	}
}
