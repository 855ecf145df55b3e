package fair

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"sync"
)

// Client identifies a user of a [Pool] by principal and IP address. The zero value is valid and suits programs with a
// single user.
type Client struct {
	// Principal is the authenticated user. It is empty before authentication.
	Principal string
	Addr      netip.Addr
	// Revoke is called when a pool revokes one of this client's leases, and must stop the work that uses the resource.
	// It receives an *Error and must not block. If Revoke is nil, the client's leases are never revoked.
	Revoke func(cause error)
	// Stats, if not nil, counts the client's rejected requests and revoked leases.
	Stats *Stats
}

type contextKey struct{}

// NewContext returns a copy of ctx that stores the client identity c.
func NewContext(ctx context.Context, c Client) context.Context {
	return context.WithValue(ctx, contextKey{}, c)
}

// FromContext returns the client of a context, or the zero Client.
func FromContext(ctx context.Context) Client {
	c, _ := ctx.Value(contextKey{}).(Client)
	return c
}

// levels is the depth of the hierarchy by which a pool's capacity is divided: principal, network and IP address.
const levels = 3

// accountKey identifies the principal, network or IP address whose resource usage a pool tracks.
type accountKey struct {
	level     int
	principal string
	addr      netip.Addr
}

func (c Client) keys() [levels]accountKey {
	network := c.Addr
	if c.Addr.Is6() {
		network = netip.PrefixFrom(c.Addr, 64).Masked().Addr()
	}
	return [levels]accountKey{{0, c.Principal, netip.Addr{}}, {1, c.Principal, network}, {2, c.Principal, c.Addr}}
}

// Error reports that a client did not get a resource, or lost it, because the pool was full.
type Error struct {
	// Resource names the exhausted resource, as given in Limit.Name.
	Resource string
	// Revoked is true if the pool revoked a lease that the client held, and false if it rejected a request.
	Revoked bool
}

func (e *Error) Error() string {
	if e.Revoked {
		return fmt.Sprintf("This node has reached its limit for %s and stopped the request, because this user or "+
			"address held more than its share. A change may have taken effect. Use fewer at once, or use another node",
			e.Resource)
	}
	return fmt.Sprintf("This node has reached its limit for %s. Try again later, use fewer at once, or use "+
		"another node", e.Resource)
}

// Stats counts rejected requests and revoked leases, per resource, for the clients whose Client.Stats points to it. It
// is safe for concurrent use, and its zero value is ready to use.
type Stats struct {
	mu     sync.Mutex // mu guards counts. It is a leaf lock.
	counts map[Error]int64
}

// Counts returns how often each error has occurred.
func (s *Stats) Counts() map[Error]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.counts)
}

// count records the error e in the statistics and returns e. The receiver may be nil.
func (s *Stats) count(e Error) error {
	if s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.counts == nil {
			s.counts = map[Error]int64{}
		}
		s.counts[e]++
	}
	return &e
}
