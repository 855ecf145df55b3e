package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/schema/serde"
)

// Host connects an engine to its cluster. Its methods are safe for concurrent use.
type Host interface {
	// ClientOptions returns the addresses of the brokers and the credentials of the SQL service itself.
	ClientOptions() ([]kgo.Opt, error)
	// Authorize returns nil if a user has a permission. A denial matches types.ErrDenied and names the missing ACL.
	// The decision may be up to a second old. The deleted creator of a persistent query has no permission.
	Authorize(ctx context.Context, user User, permission Permission) error
	// Registry returns the schema registry with the permissions of a principal.
	Registry(principal string) registryclient.Transport
	// Connect returns the REST API of Kafka Connect with the permissions of a user.
	Connect(user User) registryclient.Transport
	// Mask returns the fields of a topic that a principal must not see.
	Mask(principal, topic string) serde.Mask
	// OwnPrincipal returns the user who stands for the engine itself, and so has the engine's quotas, or "".
	OwnPrincipal() string
	// Address returns the host:port under which other engines pass this engine to CallPeer. It need not be a network
	// address.
	Address() string
	// CallPeer passes a message to Engine.HandlePeer of the engine with the given Address, and returns the response.
	CallPeer(ctx context.Context, address string, message []byte) ([]byte, error)
}

// Permission is an operation on a resource, as in an ACL.
type Permission struct {
	Operation kmsg.ACLOperation    `json:"operation"`
	Kind      kmsg.ACLResourceType `json:"kind"`
	Name      string               `json:"name"`
	// SkipLogging keeps a denial out of the log. It is for filtering lists.
	SkipLogging bool `json:"skipLogging,omitempty"`
}
