package node

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// TestSettingIgnoredConfigIsLogged alters the broker's configuration and then creates topics. Metadata is applied in
// order, so the node has applied all changes once the topics have leaders.
func TestSettingIgnoredConfigIsLogged(t *testing.T) {
	t.Parallel()
	n := prepareNodeOn(t, memfs.New())
	var log bytes.Buffer
	n.cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	n.start()
	altered, err := n.admin().AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{
		{Op: kadm.SetConfig, Name: "num.network.threads", Value: kadm.StringPtr("5")},
		{Op: kadm.SetConfig, Name: "leader.replication.throttled.rate", Value: kadm.StringPtr("1000")},
		{Op: kadm.SetConfig, Name: "log.retention.ms", Value: kadm.StringPtr("1000000")},
	})
	if err != nil || altered[0].Err != nil {
		t.Fatal(err, altered)
	}
	n.stop()
	for _, want := range []string{
		`"Dynamic configurations have no effect here" configs="num.network.threads (`,
	} {
		if strings.Count(log.String(), want) != 1 {
			t.Errorf("want exactly one log line with %s", want)
		}
	}
	if strings.Contains(log.String(), "plain") || strings.Contains(log.String(), "throttled") ||
		strings.Contains(log.String(), "__consumer_offsets") || t.Failed() {
		t.Errorf("the log is\n%s", &log)
	}
}

// Each broker's dynamic configs can be altered, even if the broker has to forward the request to a controller with a
// different node.id.
func TestDynamicConfigsCanDifferBetweenBrokers(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters)
	c.start(0, 1, 2)
	for _, n := range c.nodes {
		id := int32(n.shared.nodeID())
		altered, err := n.admin().AlterBrokerConfigs(t.Context(),
			[]kadm.AlterConfig{{Name: "leader.replication.throttled.rate", Value: new(fmt.Sprint(id))}}, id)
		if err != nil || altered[0].Err != nil {
			t.Fatal(err, altered)
		}
		must.Eventually(t, "the broker has applied its configuration", func() bool {
			return n.shared.settings.Broker().LeaderReplicationThrottledRate == int64(id)
		})
	}
}
