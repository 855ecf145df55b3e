package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
)

// The configuration keys that make up a replication throttle (KIP-73, KIP-113).
const (
	leaderReplicasKey   = "leader.replication.throttled.replicas"
	followerReplicasKey = "follower.replication.throttled.replicas"
	leaderRateKey       = "leader.replication.throttled.rate"
	followerRateKey     = "follower.replication.throttled.rate"
	logDirsRateKey      = "replica.alter.log.dirs.io.max.bytes.per.second"
)

// IsThrottleKey reports whether a topic or broker setting belongs to the replication throttle of moves.
func IsThrottleKey(key string) bool {
	return slices.Contains(
		[]string{leaderReplicasKey, followerReplicasKey, leaderRateKey, followerRateKey, logDirsRateKey}, key)
}

// SetThrottle sets the replication throttle, in bytes per second per broker, for the reassignments in progress, and
// returns them. It fails if there are none. A rate of 0 instead removes the throttles from all topics and brokers.
func (cl *Client) SetThrottle(ctx context.Context, rate int64) (_ []Reassignment, err error) {
	defer convertError(&err)
	moves, err := cl.readMoves(ctx)
	switch {
	case err != nil:
	case rate == 0:
		err = cl.clearThrottles(ctx, func(string) bool { return true })
	case len(moves) == 0:
		err = withHint(errors.New("no partition is moving"),
			"'moldau partitions move --throttle' throttles from the start")
	default:
		err = cl.setThrottles(ctx, moves, rate)
	}
	if err != nil {
		return nil, err
	}
	cl.addSizes(ctx, moves)
	return moves, nil
}

// ThrottleMoves sets the replication throttle, in bytes per second per broker, for moves that may not have started yet.
// It uses the fields Topic, Partition, Replicas, Adding and LogDir.Broker of each move.
func (cl *Client) ThrottleMoves(ctx context.Context, moves []Reassignment, rate int64) (err error) {
	defer convertError(&err)
	return cl.setThrottles(ctx, moves, rate)
}

// RemoveThrottles removes the replication throttles from all brokers and from the given topics. It skips topics that do
// not exist.
func (cl *Client) RemoveThrottles(ctx context.Context, topics []string) (err error) {
	defer convertError(&err)
	return cl.clearThrottles(ctx, func(topic string) bool { return slices.Contains(topics, topic) })
}

// throttles holds replication throttle settings by topic or broker, and then by configuration key. Each value is stored
// as a list of strings.
type throttles map[ConfigResource]map[string][]string

func (t throttles) add(r ConfigResource, key, value string) {
	if t[r] == nil {
		t[r] = map[string][]string{}
	}
	if !slices.Contains(t[r][key], value) {
		t[r][key] = append(t[r][key], value)
	}
}

func brokerResource(id int32) ConfigResource {
	return ConfigResource{kmsg.ConfigResourceTypeBroker, human.Number(id)}
}

// throttlesOf returns the replication throttles that kafka-reassign-partitions would set for these moves. Existing
// replicas get the leader throttle, because any of them may become the leader. New replicas get the follower throttle.
func throttlesOf(moves []Reassignment, rate int64) throttles {
	t := throttles{}
	for _, m := range moves {
		if m.LogDir != nil {
			t.add(brokerResource(m.LogDir.Broker), logDirsRateKey, human.Number(rate))
		}
		if len(m.Adding) == 0 {
			continue
		}
		for _, broker := range m.Replicas {
			key := leaderReplicasKey
			if slices.Contains(m.Adding, broker) {
				key = followerReplicasKey
			}
			t.add(ConfigResource{kmsg.ConfigResourceTypeTopic, m.Topic}, key, fmt.Sprintf("%d:%d", m.Partition, broker))
			t.add(brokerResource(broker), leaderRateKey, human.Number(rate))
			t.add(brokerResource(broker), followerRateKey, human.Number(rate))
		}
	}
	return t
}

func (cl *Client) setThrottles(ctx context.Context, moves []Reassignment, rate int64) error {
	return cl.alterThrottles(ctx, kmsg.IncrementalAlterConfigOpSet, throttlesOf(moves, rate))
}

// removeThrottles removes the replication throttles of finished reassignments. It keeps the throttle settings that
// other reassignments in progress still need.
func (cl *Client) removeThrottles(ctx context.Context, finished []Reassignment) error {
	others, err := cl.readMoves(ctx)
	if err != nil {
		return err
	}
	t := throttlesOf(finished, 0)
	for r, keys := range throttlesOf(others, 0) {
		for key := range keys {
			delete(t[r], key)
		}
	}
	return cl.alterThrottles(ctx, kmsg.IncrementalAlterConfigOpDelete, t)
}

// clearThrottles removes the replication throttles from all brokers and from the selected topics.
func (cl *Client) clearThrottles(ctx context.Context, selected func(topic string) bool) error {
	metadata, err := cl.kadm.Metadata(ctx)
	if err != nil {
		return err
	}
	t := throttles{}
	for name := range metadata.Topics {
		if !selected(name) {
			continue
		}
		t[ConfigResource{kmsg.ConfigResourceTypeTopic, name}] = map[string][]string{
			leaderReplicasKey:   nil,
			followerReplicasKey: nil,
		}
	}
	rates := map[string][]string{leaderRateKey: nil, followerRateKey: nil, logDirsRateKey: nil}
	for _, b := range metadata.Brokers {
		t[brokerResource(b.NodeID)] = rates
	}
	// Brokers that are down are missing from the metadata's broker list, so also include every broker that hosts a
	// replica.
	metadata.Topics.EachPartition(func(p kadm.PartitionDetail) {
		for _, broker := range p.Replicas {
			t[brokerResource(broker)] = rates
		}
	})
	return cl.alterThrottles(ctx, kmsg.IncrementalAlterConfigOpDelete, t)
}

// alterThrottles sets or deletes throttles. It skips brokers that are down, because a broker's configuration can be
// changed only through that broker.
func (cl *Client) alterThrottles(ctx context.Context, op kmsg.IncrementalAlterConfigOp, t throttles) error {
	metadata, err := cl.kadm.BrokerMetadata(ctx)
	if err != nil {
		return err
	}
	changes := map[ConfigResource][]ConfigChange{}
	for r, keys := range t {
		if r.Type == kmsg.ConfigResourceTypeBroker &&
			!slices.ContainsFunc(metadata.Brokers.NodeIDs(), func(id int32) bool { return brokerResource(id) == r }) {
			if len(keys) > 0 {
				cl.warnf("%v is down and keeps its throttle: "+
					"'moldau partitions throttle' changes it when the broker is back", r)
			}
			continue
		}
		for key, values := range keys {
			c := ConfigChange{Key: key, Op: op}
			if op == kmsg.IncrementalAlterConfigOpSet {
				c.Value = new(strings.Join(values, ","))
			}
			changes[r] = append(changes[r], c)
		}
	}
	if len(changes) == 0 {
		return nil
	}
	failed, err := cl.alterConfigs(ctx, false, changes)
	for r, alterErr := range failed {
		err = errors.Join(err, fmt.Errorf("the throttle of %v: %w", r, alterErr))
	}
	return err
}
