package observer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/kraft/probe"
	"moldau.dev/moldau/broker/internal/network/peer"
)

// ClusterIDLookup requests the cluster ID from the controllers. A new node needs it before it can format its log
// directories.
type ClusterIDLookup struct {
	o           Options
	controllers *controllerAddresses
}

// NewClusterIDLookup returns a lookup for the node and the controllers in o.
func NewClusterIDLookup(o Options) *ClusterIDLookup {
	o = o.withDefaults()
	return &ClusterIDLookup{o: o, controllers: newControllerAddresses(o, loader.New())}
}

// LastError returns an error that explains why no controller has returned the cluster ID yet.
func (s *ClusterIDLookup) LastError() error { return s.controllers.diagnose() }

// ClusterID returns the cluster ID of the controllers. It retries until they have a leader or ctx is done.
func (s *ClusterIDLookup) ClusterID(ctx context.Context) (string, error) {
	client := peer.New(peer.Options{
		ClientID: fmt.Sprint(s.o.NodeID), Address: s.controllers.address, Dial: s.o.Dial, SASL: s.o.SASL,
		RequestTimeout: s.o.RequestTimeout, SetupTimeout: s.o.RequestTimeout, SetupTimeoutMax: s.o.RequestTimeout,
	})
	defer client.Close()
	began, warned := time.Now(), false
	for failures := 0; ; failures++ {
		for _, id := range s.controllers.queryTargets() {
			resp, err := client.Do(ctx, id, probe.NewRequest())
			if err == nil {
				var state probe.State
				state, err = probe.StateOf(resp.(*kmsg.DescribeClusterResponse))
				if state.IsRunning() {
					return state.ClusterID, nil
				}
				err = cmp.Or(err, errNoLeader)
			}
			if ctx.Err() == nil {
				s.controllers.recordOutcome(id, err)
			}
		}
		if !warned && time.Since(began) > noLeaderWarnAfter {
			warned = true
			s.o.Logger.Warn("Waiting for a controller to report the ID of the cluster that this node joins",
				"error", s.LastError())
		}
		select {
		case <-time.After(retryDelay(failures)):
		case <-ctx.Done():
			return "", errors.Join(ctx.Err(), s.LastError())
		}
	}
}
