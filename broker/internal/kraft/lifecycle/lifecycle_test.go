package lifecycle

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

var directory = kafka.UUID{0: 9, 15: 200}

// node is a running controller, together with the metadata that a broker on the same node sees.
type node struct {
	*loader.Loader
	controller channel.Controller
	quorum     *quorum.Quorum
	stop       func()
}

func startNode(t *testing.T, fsys *memfs.FS) *node {
	t.Helper()
	static, _, err := config.Load(config.Sources{})
	if err != nil {
		t.Fatal(err)
	}
	q, err := quorum.Open(quorum.Options{
		FS: fsys, Dir: "/data", NodeID: 1, DirectoryID: directory,
		Core: controller.New(controller.Options{
			ClusterID: "cluster",
			NodeID:    1,
			Config:    static,
			Logger:    slog.New(slog.DiscardHandler),
		}),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- q.Run(ctx) }()
	return &node{q.Metadata, channel.NewLocal(q), q, func() {
		cancel()
		if err := errors.Join(<-done, q.Close()); err != nil {
			t.Error(err)
		}
	}}
}

func newFormattedFS(t *testing.T) *memfs.FS {
	t.Helper()
	fsys := memfs.New()
	if err := fsys.MkdirAll("/data", 0o755); err != nil {
		t.Fatal(err)
	}
	format := quorum.FormatOptions{
		Records: metadata.BootstrapRecords(metadata.NewestMetadataVersion),
		Voters:  []quorum.Voter{quorum.StandaloneVoter(1, directory)},
	}
	if err := quorum.Format(fsys, "/data", format, time.Now()); err != nil {
		t.Fatal(err)
	}
	return fsys
}

func options(n *node) Options {
	return Options{
		NodeID: 1, ClusterID: "cluster", LogDirs: []kafka.UUID{directory}, PreviousBrokerEpoch: -1,
		Listeners:  []Listener{{Name: "PLAINTEXT", Host: "localhost", Port: 9092}},
		Controller: n.controller, Metadata: n.Loader,
		HeartbeatInterval: 2 * time.Second, SessionTimeout: 9 * time.Second, RegistrationTimeout: time.Minute,
	}
}

func createTopic(t *testing.T, c channel.Controller, name string) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = req.MaxVersion()
	req.TimeoutMillis = 5000
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = name
	topic.NumPartitions = 2
	topic.ReplicationFactor = 1
	req.Topics = append(req.Topics, topic)
	resp, err := c.Forward(context.Background(), channel.Caller{}, req)
	if err != nil {
		t.Fatal(err)
	}
	if got := resp.(*kmsg.CreateTopicsResponse).Topics[0]; got.ErrorCode != 0 {
		t.Fatalf("create topic: %v %v", kerr.ErrorForCode(got.ErrorCode), got.ErrorMessage)
	}
}

func TestStartupDoesNotWaitForHeartbeatInterval(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		l := New(options(n))
		began := time.Now()
		if err := l.Register(t.Context()); err != nil {
			t.Fatal(err)
		}
		if b := n.Image().Broker(1); b == nil || !b.Fenced || b.Epoch != l.BrokerEpoch() {
			t.Fatalf("after Register: %+v", b)
		}
		if err := l.Unfence(t.Context()); err != nil {
			t.Fatal(err)
		}
		if b := n.Image().Broker(1); b.Fenced || l.IsFenced() {
			t.Fatal("still fenced")
		}
		// Startup must take no virtual time, which shows that it never sleeps or waits for a timer.
		if took := time.Since(began); took != 0 {
			t.Fatalf("startup took %v, want 0", took)
		}
		createTopic(t, n.controller, "first")
		if n.Image().Topic("first") == nil {
			t.Fatal("the topic does not exist after Forward")
		}
	})
}

func TestHeartbeatsPreventSessionExpiry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		l := New(options(n))
		if err := errors.Join(l.Register(t.Context()), l.Unfence(t.Context())); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- l.Run(ctx) }()
		end := n.Image().Offset()
		time.Sleep(time.Minute)
		if n.Image().Broker(1).Fenced {
			t.Fatal("fenced in spite of its heartbeats")
		}
		if got := n.Image().Offset(); got != end {
			t.Fatalf("an idle single-node cluster wrote %d records", got-end)
		}
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		time.Sleep(15 * time.Second)
		if !n.Image().Broker(1).Fenced {
			t.Fatal("not fenced without heartbeats")
		}
	})
}

// slowController delays the first heartbeat until all other goroutines are blocked.
type slowController struct {
	channel.Controller
	late atomic.Bool
}

func (c *slowController) BrokerHeartbeat(
	ctx context.Context, req *kmsg.BrokerHeartbeatRequest,
) (*kmsg.BrokerHeartbeatResponse, error) {
	if c.late.CompareAndSwap(false, true) {
		time.Sleep(time.Millisecond) // In virtual time, this sleeps until all other goroutines are blocked.
	}
	return c.Controller.BrokerHeartbeat(ctx, req)
}

func TestInFlightHeartbeatDoesNotFenceReadyBroker(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		o := options(n)
		o.Controller = &slowController{Controller: n.controller}
		l := New(o)
		if err := l.Register(t.Context()); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- l.Run(ctx) }()
		// Trigger a heartbeat before the broker is ready. That heartbeat asks the controller to keep the broker fenced.
		l.SetOfflineDirs([]kafka.UUID{kafka.NewUUID()})
		synctest.Wait()
		if err := l.Unfence(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(o.HeartbeatInterval / 2)
		if n.Image().Broker(1).Fenced || l.IsFenced() {
			t.Fatal("the broker was fenced by a heartbeat that was sent before it was ready")
		}
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

func TestCrashedBrokerRegistersWithoutDelay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fsys := newFormattedFS(t)
		n := startNode(t, fsys)
		l := New(options(n))
		if err := errors.Join(l.Register(t.Context()), l.Unfence(t.Context())); err != nil {
			t.Fatal(err)
		}
		createTopic(t, n.controller, "first")
		n.stop() // Stop without a controlled shutdown.

		n = startNode(t, fsys)
		defer n.stop()
		began := time.Now()
		restarted := New(options(n))
		if err := errors.Join(restarted.Register(t.Context()), restarted.Unfence(t.Context())); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took != 0 {
			t.Fatalf("the restart took %v, want 0", took)
		}
		if restarted.BrokerEpoch() <= l.BrokerEpoch() {
			t.Fatalf("broker epoch %d after %d", restarted.BrokerEpoch(), l.BrokerEpoch())
		}
		for _, p := range n.Image().Topic("first").Partitions() {
			if p.Leader != 1 {
				t.Fatalf("partition without its leader after restart: %+v", p)
			}
		}
	})
}

// kafkaLikeController keeps a broker's session alive after a clean shutdown, as Apache Kafka's controller does.
type kafkaLikeController struct {
	*node
	channel.Controller
	lastHeartbeat time.Time
}

func (c *kafkaLikeController) BrokerHeartbeat(
	ctx context.Context, req *kmsg.BrokerHeartbeatRequest,
) (*kmsg.BrokerHeartbeatResponse, error) {
	c.lastHeartbeat = time.Now()
	return c.Controller.BrokerHeartbeat(ctx, req)
}

func (c *kafkaLikeController) RegisterBroker(
	ctx context.Context, req *kmsg.BrokerRegistrationRequest,
) (*kmsg.BrokerRegistrationResponse, error) {
	b := c.Image().Broker(kafka.NodeID(req.BrokerID))
	if b != nil && b.IncarnationID != req.IncarnationID && time.Since(c.lastHeartbeat) < 9*time.Second {
		return nil, kerr.DuplicateBrokerRegistration
	}
	return c.Controller.RegisterBroker(ctx, req)
}

// A broker restarts while the controller still has its previous session. It registers as soon as that session expires,
// and logs the reason for waiting once.
func TestRegisterWaitsForPreviousSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		var log bytes.Buffer
		o := options(n)
		o.Controller = &kafkaLikeController{node: n, Controller: n.controller}
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		l := New(o)
		err := errors.Join(l.Register(t.Context()), l.Unfence(t.Context()), l.ControlledShutdown(t.Context()))
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		restarted := New(o)
		go func() {
			time.Sleep(time.Second)
			if err := restarted.RegistrationError(); !errors.Is(err, kerr.DuplicateBrokerRegistration) {
				t.Errorf("got registration error %v, want DUPLICATE_BROKER_REGISTRATION", err)
			}
		}()
		if err := errors.Join(restarted.Register(t.Context()), restarted.Unfence(t.Context())); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < 8*time.Second || took > o.SessionTimeout+retryBackoff.Max {
			t.Errorf("the registration took %v, want about one session timeout", took)
		}
		if n := strings.Count(log.String(), "Waiting for the session"); n != 1 || restarted.RegistrationError() != nil {
			t.Errorf("logged the wait %d times with final error %v, want once and nil",
				n, restarted.RegistrationError())
		}
	})
}

func TestDuplicateNodeIDIsReportedAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		o := options(n)
		o.Controller = &kafkaLikeController{node: n, Controller: n.controller}
		first := New(o)
		if err := errors.Join(first.Register(t.Context()), first.Unfence(t.Context())); err != nil {
			t.Fatal(err)
		}

		var log bytes.Buffer
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		o.LogDirs = []kafka.UUID{kafka.NewUUID()}
		o.Listeners = []Listener{{Name: "PLAINTEXT", Host: "localhost", Port: 9192}}
		o.RegistrationTimeout = time.Second
		if err := New(o).Register(t.Context()); !errors.Is(err, kerr.DuplicateBrokerRegistration) {
			t.Errorf("Register = %v, want DUPLICATE_BROKER_REGISTRATION", err)
		}
		for _, text := range []string{"level=", "level=WARN", "address=localhost:9092", "hint="} {
			if strings.Count(log.String(), text) != 1 {
				t.Errorf("the log does not contain %q once:\n%s", text, &log)
			}
		}
	})
}

// unavailableController is a fake controller on which every broker registration times out.
type unavailableController struct{ channel.Controller }

func (unavailableController) RegisterBroker(
	context.Context, *kmsg.BrokerRegistrationRequest,
) (*kmsg.BrokerRegistrationResponse, error) {
	return nil, kerr.RequestTimedOut
}

func TestRegisterReportsWhichDeadlineExpired(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		o := options(n)
		o.Controller = unavailableController{}
		const timedOut = "no success within"

		ctx, cancel := context.WithTimeout(t.Context(), o.RegistrationTimeout/2)
		defer cancel()
		err := New(o).Register(ctx)
		if !errors.Is(err, context.DeadlineExceeded) || strings.Contains(err.Error(), timedOut) {
			t.Errorf("Register after the caller's deadline = %v, want context.DeadlineExceeded", err)
		}

		err = New(o).Register(t.Context())
		if !errors.Is(err, kerr.RequestTimedOut) || !strings.Contains(err.Error(), timedOut) {
			t.Errorf("Register after RegistrationTimeout = %v, want %q and the last error", err, timedOut)
		}
	})
}

// recoveringController rejects registrations as duplicates until a given time, as the controller of a large cluster
// does while it works through the old sessions after an outage.
type recoveringController struct {
	channel.Controller
	until time.Time
}

func (c recoveringController) RegisterBroker(
	ctx context.Context, req *kmsg.BrokerRegistrationRequest,
) (*kmsg.BrokerRegistrationResponse, error) {
	if time.Now().Before(c.until) {
		return nil, kerr.DuplicateBrokerRegistration
	}
	return c.Controller.RegisterBroker(ctx, req)
}

func TestRestartedBrokerWaitsForRecoveryAndDoesNotBlameAnotherBroker(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		o := options(n)
		if err := New(o).Register(t.Context()); err != nil {
			t.Fatal(err)
		}
		o.Controller = recoveringController{n.controller, time.Now().Add(time.Hour)}
		err := New(o).Register(t.Context())
		if err == nil || strings.Contains(err.Error(), "localhost") || strings.Contains(err.Error(), "log.dirs") {
			t.Errorf("Register with a timeout = %v, want an error that blames no other broker", err)
		}
		o.RegistrationTimeout = 0
		if err := New(o).Register(t.Context()); err != nil {
			t.Errorf("Register without a timeout = %v", err)
		}
	})
}

// The heartbeats time out in the controller's queue. Fencing the broker for that would add to the controller's work.
func TestOverloadedControllerFencesOnlySilentBroker(t *testing.T) {
	for _, isAlive := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			n := startNode(t, newFormattedFS(t))
			defer n.stop()
			l := New(options(n))
			if err := errors.Join(l.Register(t.Context()), l.Unfence(t.Context())); err != nil {
				t.Fatal(err)
			}
			var group sync.WaitGroup
			defer group.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			if isAlive {
				// A remote broker sends another heartbeat after half of the session timeout.
				l.o.SessionTimeout /= 2
				group.Go(func() { _ = l.Run(ctx) })
			}
			for range 100 {
				group.Go(func() {
					for ctx.Err() == nil {
						_, _ = n.quorum.Do(ctx, 0, func(*controller.Core, time.Time) controller.Result {
							time.Sleep(200 * time.Millisecond)
							return controller.Result{}
						})
					}
				})
			}
			_, err := n.Await(ctx, func(image *metadata.Image) bool { return image.Broker(1).Fenced })
			cancel()
			if isFenced := err == nil; isFenced == isAlive {
				t.Errorf("the broker is alive: %v, and fenced: %v", isAlive, isFenced)
			}
		})
	}
}

func TestControlledShutdownCompletesWithoutDelay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		l := New(options(n))
		if err := errors.Join(l.Register(t.Context()), l.Unfence(t.Context())); err != nil {
			t.Fatal(err)
		}
		createTopic(t, n.controller, "first")
		began := time.Now()
		if err := l.ControlledShutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Fatalf("the controlled shutdown took %v", took)
		}
		if !n.Image().Broker(1).Fenced {
			t.Fatal("a stopped broker must be fenced")
		}
	})
}

func TestWrongClusterIDFailsRegistration(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		o := options(n)
		o.ClusterID = "another"
		if err := New(o).Register(t.Context()); !errors.Is(err, kerr.InconsistentClusterID) {
			t.Fatalf("err %v, want INCONSISTENT_CLUSTER_ID", err)
		}
	})
}

func TestUnfenceFailsWithStaleEpoch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		old := New(options(n))
		if err := old.Register(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := New(options(n)).Register(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := old.Unfence(t.Context()); !errors.Is(err, kerr.StaleBrokerEpoch) {
			t.Fatalf("err %v, want STALE_BROKER_EPOCH", err)
		}
	})
}

func TestControllerRegistersItself(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		o := options(n)
		o.Listeners = []Listener{{Name: "CONTROLLER", Host: "localhost", Port: 9093}}
		incarnation := kafka.NewUUID()
		if err := RegisterController(t.Context(), o, incarnation); err != nil {
			t.Fatal(err)
		}
		for c := range n.Image().Controllers() {
			if c.ID == 1 && c.IncarnationID == incarnation && len(c.Endpoints) == 1 && c.Endpoints[0].Port == 9093 {
				return
			}
		}
		t.Fatal("the controller is not registered")
	})
}

// Heartbeats continue for a while after a controlled shutdown. They must not unfence the broker, whether or not it led
// partitions.
func TestStoppedBrokerStaysFenced(t *testing.T) {
	for _, topics := range []int{0, 1} {
		bubble.Test(t, func(t *testing.T) {
			n := startNode(t, newFormattedFS(t))
			defer n.stop()
			l := New(options(n))
			if err := errors.Join(l.Register(t.Context()), l.Unfence(t.Context())); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- l.Run(ctx) }()
			for range topics {
				createTopic(t, n.controller, "first")
			}
			if err := l.ControlledShutdown(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			if !n.Image().Broker(1).Fenced || !l.IsFenced() {
				t.Errorf("with %d topics a stopped broker is unfenced again", topics)
			}
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
}

// countingController counts the heartbeats that reach the controller.
type countingController struct {
	channel.Controller
	heartbeats atomic.Int64
}

func (c *countingController) BrokerHeartbeat(
	ctx context.Context, req *kmsg.BrokerHeartbeatRequest,
) (*kmsg.BrokerHeartbeatResponse, error) {
	c.heartbeats.Add(1)
	return c.Controller.BrokerHeartbeat(ctx, req)
}

// A broker that was unregistered or replaced logs this once and sends no more heartbeats.
func TestLostRegistrationIsLoggedOnce(t *testing.T) {
	scenarios := map[string]func(t *testing.T, n *node){
		"unregistered": func(t *testing.T, n *node) {
			req := kmsg.NewPtrUnregisterBrokerRequest()
			req.BrokerID = 1
			if _, err := n.controller.Forward(t.Context(), channel.Caller{}, req); err != nil {
				t.Fatal(err)
			}
		},
		"replaced": func(t *testing.T, n *node) {
			if err := New(options(n)).Register(t.Context()); err != nil {
				t.Fatal(err)
			}
		},
	}
	for name, lose := range scenarios {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				n := startNode(t, newFormattedFS(t))
				defer n.stop()
				var log bytes.Buffer
				o := options(n)
				c := &countingController{Controller: n.controller}
				o.Controller = c
				o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
				l := New(o)
				if err := errors.Join(l.Register(t.Context()), l.Unfence(t.Context())); err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithCancel(t.Context())
				done := make(chan error, 1)
				go func() { done <- l.Run(ctx) }()
				if err := l.LostError(); err != nil || l.IsFenced() {
					t.Errorf("before: lost %v, fenced %v", err, l.IsFenced())
				}
				lose(t, n)
				c.heartbeats.Store(0)
				time.Sleep(time.Hour)
				l.SetOfflineDirs([]kafka.UUID{directory})
				synctest.Wait()
				if n := c.heartbeats.Load(); n != 1 {
					t.Errorf("got %d heartbeats in an hour, want only the one that is rejected", n)
				}
				if err := l.LostError(); !errors.Is(err, kerr.StaleBrokerEpoch) || !l.IsFenced() {
					t.Errorf("lost %v, fenced %v", err, l.IsFenced())
				}
				if err := l.ControlledShutdown(t.Context()); err != nil {
					t.Errorf("the shutdown: %v", err)
				}
				cancel()
				if err := <-done; err != nil {
					t.Error(err)
				}
				output := log.String()
				if strings.Count(output, "\n") != 1 || !strings.Contains(output, "level=ERROR") ||
					!strings.Contains(output, "STALE_BROKER_EPOCH") ||
					!strings.Contains(output, "cause=") || !strings.Contains(output, "hint=") {
					t.Errorf("unexpected log output:\n%s", output)
				}
			})
		})
	}
}

// inactiveController rejects registrations and heartbeats with NOT_CONTROLLER until activeAt.
type inactiveController struct {
	channel.Controller
	activeAt time.Time
}

func (c *inactiveController) RegisterBroker(
	ctx context.Context, req *kmsg.BrokerRegistrationRequest,
) (*kmsg.BrokerRegistrationResponse, error) {
	if time.Now().Before(c.activeAt) {
		return nil, kerr.NotController
	}
	return c.Controller.RegisterBroker(ctx, req)
}

func (c *inactiveController) BrokerHeartbeat(
	ctx context.Context, req *kmsg.BrokerHeartbeatRequest,
) (*kmsg.BrokerHeartbeatResponse, error) {
	if time.Now().Before(c.activeAt) {
		return nil, kerr.NotController
	}
	return c.Controller.BrokerHeartbeat(ctx, req)
}

func TestHeartbeatsWarnOnlyAboutLongElection(t *testing.T) {
	for election, want := range map[time.Duration]int{4 * time.Second: 0, 20 * time.Second: 1, 90 * time.Second: 2} {
		bubble.Test(t, func(t *testing.T) {
			n := startNode(t, newFormattedFS(t))
			defer n.stop()
			var log bytes.Buffer
			o := options(n)
			c := &inactiveController{Controller: n.controller}
			o.Controller = c
			o.Logger = slog.New(slog.NewTextHandler(&log, nil))
			l := New(o)
			if err := errors.Join(l.Register(t.Context()), l.Unfence(t.Context())); err != nil {
				t.Fatal(err)
			}
			c.activeAt = time.Now().Add(election)
			ctx, cancel := context.WithTimeout(t.Context(), election+time.Minute)
			defer cancel()
			if err := l.Run(ctx); err != nil {
				t.Fatal(err)
			}
			if strings.Count(log.String(), "level=WARN") != want ||
				strings.Count(log.String(), "succeed again") != min(want, 1) {
				t.Errorf("election of %v: want %d warnings, got:\n%s", election, want, &log)
			}
		})
	}
}

// A short election is part of every start of a cluster, so only a long one is worth a warning.
func TestRegisterWarnsOnlyAboutLongElection(t *testing.T) {
	for election, wantWarning := range map[time.Duration]bool{2 * time.Second: false, 20 * time.Second: true} {
		bubble.Test(t, func(t *testing.T) {
			n := startNode(t, newFormattedFS(t))
			defer n.stop()
			var log bytes.Buffer
			o := options(n)
			o.Controller = &inactiveController{Controller: n.controller, activeAt: time.Now().Add(election)}
			o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			if err := New(o).Register(t.Context()); err != nil {
				t.Fatal(err)
			}
			if warned := log.Len() > 0; warned != wantWarning {
				t.Errorf("election of %v: warned %t, want %t; log:\n%s", election, warned, wantWarning, &log)
			}
		})
	}
}

// lateController executes registrations and heartbeats, but its responses never arrive.
type lateController struct{ channel.Controller }

func (c lateController) BrokerHeartbeat(
	ctx context.Context, req *kmsg.BrokerHeartbeatRequest,
) (*kmsg.BrokerHeartbeatResponse, error) {
	_, _ = c.Controller.BrokerHeartbeat(ctx, req)
	return nil, kerr.RequestTimedOut
}

func (c lateController) RegisterBroker(
	ctx context.Context, req *kmsg.BrokerRegistrationRequest,
) (*kmsg.BrokerRegistrationResponse, error) {
	_, _ = c.Controller.RegisterBroker(ctx, req)
	return nil, kerr.RequestTimedOut
}

func TestBrokerLearnsFromTheMetadataThatItIsRegisteredAndUnfenced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, newFormattedFS(t))
		defer n.stop()
		o := options(n)
		o.Controller = lateController{n.controller}
		l := New(o)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := errors.Join(l.Register(ctx), l.Unfence(ctx)); err != nil || l.IsFenced() {
			t.Fatalf("fenced: %t, error: %v", l.IsFenced(), err)
		}
	})
}
