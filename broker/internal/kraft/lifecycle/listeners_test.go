package lifecycle

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
)

// registrationRecorder records the registration requests, and fails the second one.
type registrationRecorder struct {
	channel.Controller
	requests []*kmsg.BrokerRegistrationRequest
}

func (r *registrationRecorder) RegisterBroker(
	ctx context.Context, req *kmsg.BrokerRegistrationRequest,
) (*kmsg.BrokerRegistrationResponse, error) {
	r.requests = append(r.requests, req)
	if len(r.requests) == 2 {
		return nil, kerr.NotController
	}
	return r.Controller.RegisterBroker(ctx, req)
}

func TestFailedAmendmentIsRepeatedWithoutOfflineDirectories(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		o, failed := options(n), kafka.NewUUID()
		recorder := &registrationRecorder{Controller: o.Controller}
		o.Controller, o.LogDirs = recorder, append(o.LogDirs, failed)
		l := New(o)
		if err := errors.Join(l.Register(t.Context()), l.Unfence(t.Context())); err != nil {
			t.Fatal(err)
		}
		l.SetOfflineDirs([]kafka.UUID{failed})
		l.SetDynamicListeners([]Listener{{Name: "ADDED", Host: "localhost", Port: 9194}})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = l.Run(ctx) })
		time.Sleep(5 * o.HeartbeatInterval)
		cancel()
		running.Wait()

		b := o.Metadata.Image().Broker(o.NodeID)
		if _, ok := b.Endpoint("ADDED"); !ok || b.Fenced || b.Epoch != l.BrokerEpoch() {
			t.Errorf("the registration is %+v", b)
		}
		if len(recorder.requests) != 3 || slices.Contains(recorder.requests[2].LogDirs, [16]byte(failed)) {
			t.Errorf("got %d registrations, want 3 of which the last omits the failed directory",
				len(recorder.requests))
		}
	})
}
