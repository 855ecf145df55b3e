package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
)

// API is one row of the table.
type API struct {
	Key kmsg.Key
	// Min and Max are the versions served, inclusive.
	Min, Max int16
	// AdvertisedMin is what ApiVersions says instead of Min, for the clients
	// that need it; it is 0 or Min.
	AdvertisedMin int16
	Listeners     Listener
	// Access is what a client must be allowed to do to the cluster for any request of
	// the API; or Anybody, or ByHandler.
	Access kmsg.ACLOperation
	// Quota is what requests count to beside, mostly, the time they take.
	Quota Quota
	// Remote says that Handle mostly waits: for the controller, for the members of a
	// group, until records are committed. Metrics count its time as such.
	Remote bool
	// Advertised says whether ApiVersions names the API now; nil is always. It is served either way,
	// for the clients that were told before.
	Advertised func() bool
	// One of Handle and Raw is set. Raw decodes and responds by itself, also after it
	// has returned, and so gets the context as its own.
	Handle request.Handler
	Raw    func(ctx context.Context, rc request.Context, r *network.Request)
}

// Listener says by which kind of listener an API is offered.
type Listener uint8

const (
	// Broker is a listener for clients and other brokers.
	Broker Listener = 1 << iota
	// Controller is a listener of controller.listener.names.
	Controller
)

const (
	// Anybody may use the API.
	Anybody = kmsg.ACLOperationUnknown
	// ByHandler says that the right depends on what the request names: the handler asks
	// for it.
	ByHandler = kmsg.ACLOperationAny
)

// authorize checks the right that does not depend on the request.
func (a *API) authorize(rc *request.Context) error {
	if a.Access == Anybody || a.Access == ByHandler {
		return nil
	}
	return rc.Authorize(a.Access, request.Cluster)
}

// Quota is one of the quotas that clients have.
type Quota uint8

const (
	// RequestTime is request_percentage.
	RequestTime Quota = iota
	// ProduceBytes is producer_byte_rate, beside RequestTime.
	ProduceBytes
	// FetchBytes is consumer_byte_rate, beside RequestTime.
	FetchBytes
	// Mutations is controller_mutation_rate, beside RequestTime.
	Mutations
	// NoQuota is for what nodes and operators must be able to do at any time.
	NoQuota
)
