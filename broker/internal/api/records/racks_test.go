package records

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/routing"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
)

func routedFetch(h *Handlers) *fetchRequest {
	return &fetchRequest{
		handlers: h,
		rc:       request.Context{ClientID: "zone=a", Conn: new(network.Conn), Node: request.Node{ID: self, Rack: "a"}},
	}
}

func TestLibrdkafka24To27UsesClientRackInsteadOfRouting(t *testing.T) {
	for version, isRouted := range map[string]bool{"2.3.0": true, "2.4.0": false, "2.7.0": false, "2.8.0": true} {
		f := routedFetch(new(Handlers))
		f.req.Version, f.req.Rack = fetchFromFollower, "a"
		f.rc.Conn.SetSoftware("librdkafka", version)
		var got replica.FetchParams
		f.setRackParams(&got)
		if got.IsRouted != isRouted || (got.RoutedRack == "") != isRouted {
			t.Errorf("%s: got %+v", version, got)
		}
	}
}

func TestConfirmationOfOutOfRangeHasOneDeadline(t *testing.T) {
	withFixture(t, "frozen leader", func(t *testing.T, w *fixture) {
		w.create("t", []kafka.NodeID{2, self})
		router := routing.New(routing.Options{
			Image: w.replicas.Image, IsDiskless: func(string) bool { return true },
			Brokers: peer.Options{
				Address: func(kafka.NodeID) (string, bool) { return "leader:1", true },
				Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
					<-ctx.Done()
					return nil, ctx.Err()
				},
			},
		})
		defer router.Close()
		f, began := routedFetch(&Handlers{Router: router}), time.Now()
		f.fetch.Partitions = []replica.FetchPartition{{TopicPartition: kafka.TopicPartition{Topic: "t"}}}
		f.fetch.Results = []replica.FetchResult{{Err: replica.ErrOutsideFollowerLog}}
		f.confirmOutOfRange(t.Context())
		took, err := time.Since(began), f.fetch.Results[0].Err
		if took != confirmTimeout || !errors.Is(err, replica.ErrOutsideFollowerLog) {
			t.Errorf("got %v after %v", err, took)
		}
	})
}
