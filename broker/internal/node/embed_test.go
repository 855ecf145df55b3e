package node

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// TestNodesInOneProcessAreIndependent runs the nodes of three different clusters in one process.
func TestNodesInOneProcessAreIndependent(t *testing.T) {
	t.Parallel()
	var wg sync.WaitGroup
	nodes := make([]*testNode, 3)
	for i := range nodes {
		nodes[i] = startNodeOn(t, memfs.New())
	}
	for i, n := range nodes {
		wg.Go(func() {
			n.createTopic("t", 1, nil)
			n.produce("t", 0, 10*(i+1))
		})
	}
	wg.Wait()
	for i, n := range nodes {
		checkContiguous(t, "t", n.consume("t", 10*(i+1)), 10*(i+1))
		if n.ClusterID() == nodes[(i+1)%len(nodes)].ClusterID() {
			t.Error("two nodes have the same cluster ID")
		}
	}
	nodes[0].stop()
	nodes[1].produce("t", 20, 1)
}

// Canceling the context that was passed to Start does not stop the running node.
func TestCancelingStartContextDoesNotStopNode(t *testing.T) {
	t.Parallel()
	n := prepareNodeOn(t, memfs.New())
	ctx, cancel := context.WithCancel(t.Context())
	node, err := Start(ctx, n.cfg)
	if err != nil {
		t.Fatal(err)
	}
	n.Node = node
	t.Cleanup(n.stop)
	cancel()
	n.createTopic("t", 1, nil)
	n.produce("t", 0, 1)
	select {
	case <-n.Done():
		t.Error("the node has stopped")
	default:
	}
	if err := n.Err(); err != nil {
		t.Error(err)
	}
}

func TestHTTPHandlerServesHealthEndpoints(t *testing.T) {
	t.Parallel()
	n := startNodeOn(t, memfs.New())
	for path, want := range map[string]int{
		"/":        http.StatusOK,
		"/healthz": http.StatusOK,
		"/readyz":  http.StatusOK,
		"/nothing": http.StatusNotFound,
	} {
		w := httptest.NewRecorder()
		n.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
		if w.Code != want {
			t.Errorf("%s: got status %d, want %d", path, w.Code, want)
		}
	}
}

// TestIdleNodeDoesNotBlockVirtualTime runs a node with Kafka's default intervals in a synctest bubble. If any of the
// node's goroutines waited for an event outside the bubble, virtual time would not advance.
func TestIdleNodeDoesNotBlockVirtualTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		network := simnet.New()
		n := prepareNodeOn(t, memfs.New())
		n.cfg.Overrides = append(n.cfg.Overrides, "listeners=PLAINTEXT://broker:9092,CONTROLLER://broker:9093")
		n.cfg.Listen = network.Host("broker").Listen
		n.start()
		cl, err := kgo.NewClient(kgo.SeedBrokers("broker:9092"), kgo.Dialer(network.Host("client").DialContext),
			kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"))
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		for range 3 {
			time.Sleep(time.Hour)
			if err := cl.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	})
}
