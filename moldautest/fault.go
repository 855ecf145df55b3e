package moldautest

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker"
)

// Fault describes how requests fail. The zero value only counts requests and does not affect them.
type Fault struct {
	// Delay delays the request, and with it all later requests on the same connection.
	Delay time.Duration
	// Error is the name of a Kafka error, such as NOT_ENOUGH_REPLICAS. If it is set, the broker does not process the
	// request, and returns this error for each topic, partition or group in it. If the response has no field for an
	// error, the broker closes the connection instead.
	Error string
	// Disconnect makes the broker close the connection without processing the request.
	Disconnect bool
	// DropResponse makes the broker process the request and then close the connection instead of responding. The client
	// cannot know whether the request took effect.
	DropResponse bool

	// ClientID, if not empty, restricts the fault to requests with this client.id. Combine it with Disconnect to cut
	// one client off from the broker.
	ClientID string
	// Match, if not nil, restricts the fault to requests for which it returns true. It must not retain the request.
	Match func(kmsg.Request) bool
	// Skip is the number of matching requests that pass before the fault takes effect.
	Skip int
	// Times is the number of requests that the fault affects. Zero means no limit.
	Times int
}

// Injected is a handle for a fault that was injected with [Broker.Inject].
type Injected struct {
	faults *faults
	fault  Fault
	err    *kerr.Error // err is the error that fault.Error names, or nil.
	keys   []kmsg.Key
	// seen counts the matching requests and hit the affected ones. Both are guarded by faults.mu.
	seen, hit int
}

// Hits returns the number of requests that the fault has affected so far.
func (i *Injected) Hits() int {
	i.faults.mu.Lock()
	defer i.faults.mu.Unlock()
	return i.hit
}

// Remove deactivates the fault. Requests that are already delayed keep waiting.
func (i *Injected) Remove() {
	i.faults.mu.Lock()
	defer i.faults.mu.Unlock()
	i.faults.all = slices.DeleteFunc(i.faults.all, func(other *Injected) bool { return other == i })
}

// Inject applies a fault to requests of the given APIs, or of all APIs if none is given. APIs have Kafka's names, such
// as Produce and Fetch. An unknown API or error name fails the test.
//
// The fault stays active until it has affected [Fault.Times] requests or is removed, even across restarts of the
// broker. If several faults match a request, the one that was injected first applies. Faults never affect the requests
// of this package's helper methods, such as WantRecords.
func (b *Broker) Inject(fault Fault, apis ...string) *Injected {
	b.t.Helper()
	i := &Injected{faults: &b.faults, fault: fault}
	var err error
	if fault.Error != "" {
		if i.err, err = lookupError(fault.Error); err != nil {
			b.t.Fatalf("moldautest: Inject: %v", err)
		}
	}
	for _, name := range apis {
		key, err := lookupAPI(name)
		if err != nil {
			b.t.Fatalf("moldautest: Inject: %v", err)
		}
		i.keys = append(i.keys, key)
	}
	b.faults.mu.Lock()
	defer b.faults.mu.Unlock()
	b.faults.all = append(b.faults.all, i)
	return i
}

// faults is the list of a broker's active faults.
type faults struct {
	mu  sync.Mutex // mu guards all.
	all []*Injected
}

func (f *faults) clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.all = nil
}

// match returns the fault that applies to a request, or nil.
func (f *faults) match(r *broker.ClientRequest) *Injected {
	if r.ClientID == ownClientID {
		return nil
	}
	f.mu.Lock()
	candidates := slices.Clone(f.all)
	f.mu.Unlock()
	for _, i := range candidates {
		if i.matches(r) && i.trigger() {
			return i
		}
	}
	return nil
}

func (i *Injected) matches(r *broker.ClientRequest) bool {
	if len(i.keys) > 0 && !slices.Contains(i.keys, r.Key) {
		return false
	}
	if i.fault.ClientID != "" && i.fault.ClientID != r.ClientID {
		return false
	}
	if i.fault.Match == nil {
		return true
	}
	req, err := r.Decode()
	return err == nil && i.fault.Match(req)
}

// trigger counts a matching request and reports whether the fault affects it, according to Skip and Times.
func (i *Injected) trigger() bool {
	i.faults.mu.Lock()
	defer i.faults.mu.Unlock()
	i.seen++
	if i.seen <= i.fault.Skip || i.fault.Times > 0 && i.hit >= i.fault.Times {
		return false
	}
	i.hit++
	return true
}

// intercept applies the first matching fault to a request.
func (b *Broker) intercept(ctx context.Context, r *broker.ClientRequest) broker.Interception {
	injected := b.faults.match(r)
	if injected == nil {
		return broker.Interception{}
	}
	fault := injected.fault
	if fault.Delay > 0 {
		timer := time.NewTimer(fault.Delay)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	if injected.err != nil {
		if req, err := r.Decode(); err == nil {
			if resp := errorResponse(req, injected.err, b.metadataEntry()); resp != nil {
				return broker.Interception{Response: resp}
			}
		}
		return broker.Interception{Disconnect: true}
	}
	return broker.Interception{Disconnect: fault.Disconnect, DropResponse: fault.DropResponse}
}
