package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
)

// API describes one Kafka API in the table of served APIs.
type API struct {
	Key kmsg.Key
	// Min and Max are the oldest and newest supported versions, inclusive.
	Min, Max int16
	// AdvertisedMin is the minimum version that the ApiVersions response reports. It normally equals Min. It is 0 for
	// Produce, because librdkafka otherwise disables compression.
	AdvertisedMin int16
	Listeners     Listener
	// Access is the ACL operation on the cluster that every request of this API requires, or one of the special values
	// Unrestricted and ByHandler.
	Access kmsg.ACLOperation
	// Quota is the type of client quota that requests of this API count against. Most requests also count against the
	// request_percentage quota.
	Quota Quota
	// Remote indicates that Handle spends most of its time waiting for the controller, for group members or for records
	// to be committed. Metrics report that time as remote time.
	Remote bool
	// IsAdvertised reports whether ApiVersions currently lists the API. If it is nil, the API is always listed. An
	// unlisted API is still served, because clients may have seen it advertised earlier.
	IsAdvertised func() bool
	// Exactly one of Handle and Raw is set. Raw decodes the request and sends the response itself. It may send the
	// response after it has returned, so it receives its own copy of the request context.
	Handle request.Handler
	Raw    func(ctx context.Context, rc request.Context, r *network.Request)
}

// Listener is a bit set of the listener types that offer an API.
type Listener uint8

const (
	// Broker is a listener for clients and other brokers.
	Broker Listener = 1 << iota
	// Controller is a listener that is named in controller.listener.names.
	Controller
)

const (
	// Unrestricted indicates that the API requires no permission.
	Unrestricted = kmsg.ACLOperationUnknown
	// ByHandler indicates that the required permission depends on the resources in the request, so the handler checks
	// it.
	ByHandler = kmsg.ACLOperationAny
)

// authorize checks the cluster permission that the API requires regardless of the request's content.
func (a *API) authorize(rc *request.Context) error {
	if a.Access == Unrestricted || a.Access == ByHandler {
		return nil
	}
	return rc.Authorize(a.Access, request.Cluster)
}

// Quota identifies a type of client quota.
type Quota uint8

const (
	// RequestTime is the request_percentage quota.
	RequestTime Quota = iota
	// ProduceBytes is the producer_byte_rate quota. Such requests also count against the request_percentage quota.
	ProduceBytes
	// FetchBytes is the consumer_byte_rate quota. Such requests also count against the request_percentage quota.
	FetchBytes
	// Mutations is the controller_mutation_rate quota. Such requests also count against the request_percentage quota.
	Mutations
	// NoQuota exempts an API from throttling, because nodes and operators must be able to use it at any time.
	NoQuota
)
