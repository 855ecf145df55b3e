package streams_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/streams"
)

// A reset deletes the plan, and leaves offsets without metadata. The changelog belongs to the application app-v2.
func TestStartAfterAResetIgnoresOtherChangelogs(t *testing.T) {
	b, c := startBroker(t, "events", "app-v2-counts-changelog"), newCounter("counts")
	var offsets kadm.Offsets
	offsets.AddOffset("events", 0, 0, -1)
	if err := kadm.NewClient(b.Client()).CommitAllOffsets(t.Context(), "app", offsets); err != nil {
		t.Fatal(err)
	}
	c.countOnceMore(t, b, start(t, b, c.Topology, streams.Config{}), 1)
}

func TestStateWithoutOffsetsIsReported(t *testing.T) {
	const warning = "has state but no committed offsets"
	b, c := startBroker(t, "events"), newCounter("counts")
	r := start(t, b, c.Topology, streams.Config{})
	c.countOnceMore(t, b, r, 1)
	r.stop()
	if r.hasLogged(warning) {
		t.Error("the first start has logged the warning")
	}
	if _, err := kadm.NewClient(b.Client()).DeleteGroup(t.Context(), "app"); err != nil {
		t.Fatal(err)
	}
	r = start(t, b, c.Topology, streams.Config{AllowStateLoss: true})
	must.Eventually(t, "the missing offsets are reported", func() bool { return r.hasLogged(warning) })
}

// An HTTP server behaves like this, because it waits for the end of the request line.
func TestRunStopsWhileAServerDoesNotRespond(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	config := streams.Config{Brokers: []string{listener.Addr().String()}, StateDir: t.TempDir()}
	// By default, the client would end the handshake by itself after 10 seconds.
	config.ClientOptions = []kgo.Opt{kgo.RequestTimeoutOverhead(15 * time.Minute)}
	stopped := make(chan error, 1)
	go func() { stopped <- newCounter("counts").Run(ctx, config) }()
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	cancel()
	select {
	case err := <-stopped:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(must.Timeout):
		t.Fatal("Run has ignored the end of its context")
	}
}
