package observer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/peer"
)

// Search asks the controllers what a node must know before it has log directories of the
// cluster.
type Search struct {
	o           Options
	controllers *controllers
}

// NewSearch returns a search by what o says of the node and of the controllers.
func NewSearch(o Options) *Search {
	o = o.withDefaults()
	return &Search{o: o, controllers: newControllers(o, loader.New())}
}

// Trouble says why no controller has answered yet.
func (s *Search) Trouble() error { return s.controllers.trouble() }

// ClusterID returns the id of the controllers' cluster. It asks until one answers, or ctx ends.
func (s *Search) ClusterID(ctx context.Context) (string, error) {
	client := peer.New(peer.Options{
		ClientID: fmt.Sprint(s.o.NodeID), Address: s.controllers.address, Dial: s.o.Dial, SASL: s.o.SASL,
		RequestTimeout: s.o.RequestTimeout, SetupTimeout: s.o.RequestTimeout, SetupTimeoutMax: s.o.RequestTimeout,
	})
	defer client.Close()
	began, told := time.Now(), false
	for failures := 0; ; failures++ {
		for _, id := range s.controllers.all() {
			req := kmsg.NewPtrDescribeClusterRequest()
			req.Version, req.EndpointType = req.MaxVersion(), 2 // Controllers.
			resp, err := client.Do(ctx, id, req)
			if err == nil {
				described := resp.(*kmsg.DescribeClusterResponse) // The client has decoded it as the answer to this request.
				if err = kerr.ErrorForCode(described.ErrorCode); err == nil && described.ClusterID != "" {
					return described.ClusterID, nil
				}
			}
			if ctx.Err() == nil {
				s.controllers.note(id, err)
			}
		}
		if !told && time.Since(began) > lostAfter {
			told = true
			s.o.Logger.Warn("Waiting for a controller: it has to say which cluster this node joins", "err", s.Trouble())
		}
		select {
		case <-time.After(backoff(failures)):
		case <-ctx.Done():
			return "", errors.Join(ctx.Err(), s.Trouble())
		}
	}
}
