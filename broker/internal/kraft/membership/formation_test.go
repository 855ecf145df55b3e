package membership

import (
	"context"
	"errors"
	"log/slog"
	"syscall"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestDevelopmentNodesDoNotWaitForAnExistingCluster(t *testing.T) {
	const id = "CLUSTER_ID=MoldauTestCluster00001"
	for name, sources := range map[string]config.Sources{
		"no configuration":       {},
		"another port":           {Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:19092"}},
		"the image's properties": {File: "../../../../deploy/docker/server.properties", Environ: []string{id}},
		"the official image's variables": {Environ: []string{
			id, "KAFKA_NODE_ID=1", "KAFKA_PROCESS_ROLES=broker,controller",
			"KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
			"KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093",
			"KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092",
			"KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9093",
		}},
	} {
		static, _, err := config.Load(sources)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if !KnowsOnlyItself(static.Broker) || NeedsFormation(static) {
			t.Errorf("%s: the node does not found a cluster at once", name)
		}
	}
}

// runFormation runs the formation of a static quorum with one voter on host. open stands for opening the controller
// listener.
func runFormation(t *testing.T, host string, open func(context.Context) error) error {
	t.Helper()
	static, _, err := config.Load(config.Sources{
		Overrides: []string{"node.id=1", "controller.quorum.voters=1@" + host + ":9093"},
	})
	if err != nil {
		t.Fatal(err)
	}
	f := Formation{
		Static: static,
		Serve: func(ctx context.Context, wrap func(network.Handler) network.Handler) error {
			if err := open(ctx); err != nil {
				return err
			}
			wrap(nil)
			<-ctx.Done()
			return nil
		},
		Logger: slog.New(slog.DiscardHandler),
	}
	_, err = f.Run(t.Context())
	return err
}

// The listener opens late if the lookup of its host name is slow. Until then, no node of an existing cluster can
// connect.
func TestListeningTimeStartsWhenTheListenerIsOpen(t *testing.T) {
	const lookupTime = 5 * time.Second
	for host, want := range map[string]time.Duration{
		"localhost":         lookupTime,
		"kafka.example.com": lookupTime + reconnectTime,
	} {
		bubble.Test(t, func(t *testing.T) {
			start := time.Now()
			err := runFormation(t, host, func(ctx context.Context) error { return pause.For(ctx, lookupTime) })
			if got := time.Since(start); err != nil || got != want {
				t.Errorf("on %s, Run returned %v after %v, want no error after %v", host, err, got, want)
			}
		})
	}
}

func TestFormationFailsIfTheListenerCannotBeOpened(t *testing.T) {
	err := runFormation(t, "localhost", func(context.Context) error { return syscall.EADDRINUSE })
	if !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("Run returned %v, want %v", err, syscall.EADDRINUSE)
	}
}
