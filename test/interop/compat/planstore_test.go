//go:build e2e

package compat

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/streams/grouptest"
	"moldau.dev/moldau/internal/streams/planstore"
	"moldau.dev/moldau/test/harness/apachekafka"
)

// ClearTopology relies on a side effect of JoinGroup, so check that the result also survives a replay of Kafka's log.
func TestClearedTopologyAndOffsetsSurviveCrashOfApacheKafka(t *testing.T) {
	install, err := apachekafka.Find()
	if errors.Is(err, apachekafka.ErrNotInstalled) {
		t.Skip(err)
	}
	must.OK(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 3*startTimeout)
	defer cancel()
	node, err := install.NewNode(apachekafka.Options{
		LogDirs: []string{t.TempDir()}, WorkDir: t.TempDir(),
		Properties: map[string]string{"group.initial.rebalance.delay.ms": "3600000"},
	})
	must.OK(t, err)
	must.OK(t, node.Format(ctx, "4L6g3nShT-eMCtK--X86sw", ""))
	running, err := node.Start(ctx)
	must.OK(t, err)
	defer func() { _ = running.Kill() }()
	cl, err := kgo.NewClient(kgo.SeedBrokers(node.Addr()))
	must.OK(t, err)
	defer cl.Close()
	admin := kadm.NewClient(cl)
	_, err = admin.CreateTopic(ctx, 1, 1, nil, "lines")
	must.OK(t, err)

	first, second := grouptest.Reader("app", "lines"), grouptest.WordCount("app")
	must.OK(t, grouptest.Join(ctx, cl, first, 0))
	if err := planstore.ClearTopology(ctx, cl, "app"); !errors.Is(err, planstore.ErrActive) {
		t.Fatalf("got %v, want ErrActive", err)
	}
	must.OK(t, grouptest.Leave(ctx, cl, "app"))
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: "lines", At: 7, LeaderEpoch: -1, Metadata: "stream time"})
	must.OK(t, admin.CommitAllOffsets(ctx, "app", offsets))
	if err := grouptest.Join(ctx, cl, second, 0); err == nil {
		t.Fatal("Apache Kafka accepts a changed topology, so ClearTopology may no longer be needed")
	}
	must.OK(t, planstore.ClearTopology(ctx, cl, "app"))
	must.OK(t, grouptest.Join(ctx, cl, second, 0))
	must.OK(t, grouptest.Leave(ctx, cl, "app"))
	must.OK(t, planstore.ClearTopology(ctx, cl, "app"))

	must.OK(t, running.Kill())
	restarted, err := node.Start(ctx)
	must.OK(t, err)
	running = restarted
	must.OK(t, grouptest.Join(ctx, cl, first, 0))
	fetched, err := admin.FetchOffsets(ctx, "app")
	if o, _ := fetched.Lookup("lines", 0); o.At != 7 || o.Metadata != "stream time" {
		t.Errorf("got the offset %+v, %v, want 7 with its metadata", o, err)
	}
}
