// Package clients serves the APIs by which clients push their own metrics (KIP-714). They need no right.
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

// Handlers serve the APIs of client telemetry.
type Handlers struct{ Telemetry *clientmetrics.Manager }

// Wanted reports whether the APIs are advertised; nil Handlers are not.
func (h *Handlers) Wanted() bool { return h != nil && h.Telemetry.Wanted() }

// GetTelemetrySubscriptions tells a client which metrics to push, and how often.
func (h *Handlers) GetTelemetrySubscriptions(_ context.Context, rc *request.Context, req *kmsg.GetTelemetrySubscriptionsRequest) (*kmsg.GetTelemetrySubscriptionsResponse, error) {
	return h.Telemetry.Subscribe(clientOf(rc, req.ClientInstanceID))
}

// PushTelemetry takes a client's metrics.
func (h *Handlers) PushTelemetry(ctx context.Context, rc *request.Context, req *kmsg.PushTelemetryRequest) (*kmsg.PushTelemetryResponse, error) {
	return req.ResponseKind().(*kmsg.PushTelemetryResponse), h.Telemetry.Push(ctx, clientOf(rc, req.ClientInstanceID), req)
}

func clientOf(rc *request.Context, instanceID kafka.UUID) clientmetrics.Client {
	software := rc.Conn.Software()
	_, port, _ := net.SplitHostPort(rc.Conn.RemoteAddr().String()) // Not every network has ports.
	return clientmetrics.Client{
		InstanceID: instanceID, ID: rc.ClientID, SoftwareName: software.Name, SoftwareVersion: software.Version,
		Address: strings.TrimPrefix(rc.ClientHost, "/"), Port: port, Principal: rc.Principal,
	}
}
