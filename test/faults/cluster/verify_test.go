//go:build e2e

package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/test/harness/history"
)

// internalTopics is the number of internal topics, which are __consumer_offsets and __transaction_state.
const internalTopics = 2

// assignment maps each partition to its replicas.
type assignment map[history.Partition][]int32

// awaitRecoveryAndVerify waits until the cluster has recovered, pauses the producers, and runs all checks. It returns
// the total size of all replicas in bytes.
func (c *cluster) awaitRecoveryAndVerify() (compared int64) {
	c.awaitReady()
	replicas := c.awaitInSync()
	c.load.pause()
	c.load.verify()
	if c.kafka != nil {
		return 0
	}
	c.load.table.verify(replicas)
	c.eventually("equal replicas", func(ctx context.Context) error {
		compared = 0
		for p, ids := range replicas {
			size, err := c.compareReplicas(ctx, p, ids)
			if err != nil {
				return err
			}
			compared += size
		}
		return nil
	})
	return compared
}

// awaitInSync waits until every node reports that all partitions have three in-sync replicas and their preferred
// leader.
func (c *cluster) awaitInSync() assignment {
	var replicas assignment
	c.eventually("replicas in sync", func(ctx context.Context) error {
		replicas = assignment{}
		for _, n := range c.nodes {
			if err := c.checkInSync(ctx, n, replicas); err != nil {
				_, electErr := c.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, nil)
				return errors.Join(fmt.Errorf("%v: %w", n, err), electErr, c.endDemotions(ctx))
			}
		}
		return nil
	})
	return replicas
}

// endDemotions cancels all demotions, as an operator would after a repair. The relapses of a long test would otherwise
// keep a node out of the ISRs for an hour.
func (c *cluster) endDemotions(ctx context.Context) error {
	operator := admin.New(c.client, admin.Options{})
	status, err := operator.Demotions(ctx)
	for _, d := range status.Demotions {
		c.logf("node %d is demoted: %s", d.NodeID, d.Detail)
		_, err = operator.AlterDemotion(ctx, operations.DemotionRequest{NodeID: d.NodeID, Cancel: true})
	}
	return err
}

// checkInSync checks that node n reports every partition as fully in sync and led by its preferred replica. It also
// checks that all nodes agree on the replica assignments. The map reported collects those assignments across calls.
func (c *cluster) checkInSync(ctx context.Context, n *node, reported assignment) error {
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.client.SeedBrokers()[n.id-1])
	if err != nil {
		return err
	}
	if len(resp.Topics) != c.topics+internalTopics {
		return fmt.Errorf("unexpected number of topics: %d", len(resp.Topics))
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			name := history.Partition{Topic: *t.Topic, Partition: p.Partition}
			if len(p.Replicas) != 3 || len(p.ISR) != 3 || p.Leader != p.Replicas[0] ||
				reported[name] != nil && !slices.Equal(reported[name], p.Replicas) {
				return fmt.Errorf("%v has leader %d, replicas %v, in sync %v", name, p.Leader, p.Replicas, p.ISR)
			}
			reported[name] = p.Replicas
		}
	}
	return nil
}

// compareReplicas checks that all replicas have the same batches, regardless of segment boundaries, and that no other
// node has data of the partition.
func (c *cluster) compareReplicas(ctx context.Context, p history.Partition, replicas []int32) (size int64, err error) {
	leader := c.nodes[replicas[0]-1]
	want, err := leader.segments(p)
	if err != nil {
		return 0, err
	}
	for _, n := range c.nodes {
		got, err := n.segments(p)
		switch isReplica := slices.Contains(replicas, n.id); {
		case err != nil:
			return 0, err
		case isReplica:
			if err := c.compareBatches(ctx, p.Topic, want, got); err != nil {
				return 0, fmt.Errorf("%v: %v differs from %v: %w", p, n, leader, err)
			}
		case len(got) > 0:
			return 0, fmt.Errorf("%v: %v is not a replica but still has %d bytes", p, n, len(got))
		}
		size += int64(len(got))
	}
	return size, nil
}

func (n *node) segments(p history.Partition) ([]byte, error) {
	files, err := filepath.Glob(filepath.Join(n.disk+"*", "data", p.String(), "*.log"))
	var all []byte
	for _, file := range files {
		segment, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		all = append(all, segment...)
	}
	return all, err
}
