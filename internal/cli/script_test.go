package cli_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/cli/clitest"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/moldautest"
)

// TestCommandScriptsPassOnSingleNode runs each script in testdata/script against a new node.
func TestCommandScriptsPassOnSingleNode(t *testing.T) {
	t.Parallel()
	clitest.Run(t, clitest.Params{Dir: "testdata/script", Software: clitest.Moldau, Cluster: startNode})
}

// TestClusterScripts runs each script in testdata/cluster against a new cluster of three nodes.
func TestClusterScripts(t *testing.T) {
	t.Parallel()
	clitest.Run(t,
		clitest.Params{Dir: "testdata/cluster", Software: clitest.Moldau, Cluster: func(t *testing.T) clitest.Cluster {
			c := moldautest.StartCluster(t, 3, moldautest.WithRacks("a", "b", "c"), moldautest.WithConfig(
				"log.dirs=/a,/b",
				// Use one replica for __consumer_offsets, because the test scripts move all replicas off one of the
				// three brokers.
				"offsets.topic.replication.factor=1",
				// Keep leadership away from a restarted broker, so that the scripts can elect it themselves.
				"auto.leader.rebalance.enable=false",
				// Use long quota windows, so that a throttled reassignment makes no progress until the test script
				// removes the throttle.
				"replication.quota.window.size.seconds=600", "alter.log.dirs.replication.quota.window.size.seconds=600",
			))
			do := func(action func(*moldautest.Broker)) func(int) error {
				return func(id int) error {
					action(c.Broker(id))
					return nil
				}
			}
			return clitest.Cluster{
				Address: c.Addr(),
				Kill:    do((*moldautest.Broker).Kill),
				Start:   do((*moldautest.Broker).Start),
			}
		}})
}

// TestStoreScripts runs each script in testdata/store against a new node with an object store.
func TestStoreScripts(t *testing.T) {
	t.Parallel()
	clitest.Run(t,
		clitest.Params{Dir: "testdata/store", Software: clitest.Moldau, Cluster: func(t *testing.T) clitest.Cluster {
			return clitest.Cluster{Address: moldautest.Start(t, moldautest.WithConfig(
				"moldau.store.url=/store", "remote.log.manager.task.interval.ms=20",
				"rlmm.config.remote.log.metadata.topic.num.partitions=1",
			)).Addr()}
		}})
}

// TestTwoPhaseCommitScripts runs each script in testdata/twophase against a new node that allows two-phase commit.
func TestTwoPhaseCommitScripts(t *testing.T) {
	t.Parallel()
	clitest.Run(t, clitest.Params{
		Dir: "testdata/twophase", Software: clitest.Moldau, Cluster: func(t *testing.T) clitest.Cluster {
			return clitest.Cluster{Address: moldautest.Start(t, moldautest.WithConfig(
				"unstable.api.versions.enable=true", "transaction.two.phase.commit.enable=true",
			)).Addr()}
		},
	})
}

func startNode(t *testing.T) clitest.Cluster {
	node, err := broker.Start(t.Context(),
		nodehooks.With(broker.Config{Overrides: []string{
			"node.id=1", "log.dirs=/data", "listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0",
			"controller.quorum.bootstrap.servers=localhost:0",
			"moldau.http.listener=", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=4",
			"share.coordinator.state.topic.num.partitions=2",
			// Use Kafka's default replication factor for __consumer_offsets, to check that it also works on a single
			// node.
			"offsets.topic.replication.factor=3",
			// Delay the broker's check for timed-out transactions, because the test scripts abort hanging transactions
			// themselves.
			"transaction.abort.timed.out.transaction.cleanup.interval.ms=86400000",
			// Disable retention, which would delete the scripts' records because their timestamps are from 2020.
			"log.retention.check.interval.ms=86400000", "log.initial.task.delay.ms=86400000",
		}, LogLevel: new(slog.LevelVar)}, nodehooks.Hooks{FS: memfs.New()}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := node.Shutdown(ctx); err != nil {
			t.Error(err)
		}
	})
	return clitest.Cluster{Address: node.Addr("PLAINTEXT").String()}
}
