package admin

import (
	"context"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

// unhealthyCluster is a cluster whose problem no sample can prove. Every second check fails.
type unhealthyCluster struct{ replicas, checks int }

func (c *unhealthyCluster) ClusterStatus(context.Context) (*admin.ClusterStatus, error) {
	c.checks++
	if c.checks%2 == 0 {
		return nil, context.DeadlineExceeded
	}
	return &admin.ClusterStatus{Health: &admin.ClusterHealth{}, Nodes: []admin.Node{{Replicas: c.replicas}}}, nil
}

func (*unhealthyCluster) IsStillUnhealthy(context.Context, *admin.ClusterHealth) bool { return false }

func TestFullHealthChecksArePacedByTheSizeOfTheCluster(t *testing.T) {
	for replicas, want := range map[int]int{1000: 240, 1_000_000: 6} {
		var poller healthPoller
		cluster := &unhealthyCluster{replicas: replicas}
		for elapsed := time.Duration(0); elapsed < time.Minute; elapsed += waitPollInterval {
			h, err := poller.read(t.Context(), cluster, func() time.Time { return time.Unix(0, 0).Add(elapsed) })
			if (h == nil) == (err == nil) {
				t.Fatalf("got %v and the error %v, want one of them", h, err)
			}
		}
		if cluster.checks != want {
			t.Errorf("%d replicas: %d full checks in a minute, want %d", replicas, cluster.checks, want)
		}
	}
}

func TestExitCodeFollowsTheVerdictOnHealth(t *testing.T) {
	for want, h := range map[int]admin.ClusterHealth{
		cmdline.ExitOK:         {Verdict: verdict.Verdict{Result: verdict.Proven}},
		cmdline.ExitFailure:    {Verdict: verdict.Verdict{Result: verdict.Disproven}, Fenced: []int32{1}},
		cmdline.ExitIncomplete: {Restricted: true},
	} {
		if got := cmdline.ExitCode(healthError(&h)); got != want {
			t.Errorf("%+v: got the exit code %d, want %d", h, got, want)
		}
	}
}
