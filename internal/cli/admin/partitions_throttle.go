package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// The configurations that a throttle consists of (KIP-73, KIP-113).
const (
	leaderReplicasKey   = "leader.replication.throttled.replicas"
	followerReplicasKey = "follower.replication.throttled.replicas"
	leaderRateKey       = "leader.replication.throttled.rate"
	followerRateKey     = "follower.replication.throttled.rate"
	logDirsRateKey      = "replica.alter.log.dirs.io.max.bytes.per.second"
)

func (t *tool) newPartitionsThrottle() *cobra.Command {
	return &cobra.Command{
		Use:   "throttle RATE|off",
		Short: "Change how fast partitions move that are on their way",
		Long: `Have each broker copy at most so many bytes a second for the partitions that are on their
way. Replicas in sync are never held back, but count: a rate below that of the producers
never gets done.

'off' takes the throttles from all topics and brokers. That is to be done after a move that
nobody has waited for: they would slow down a broker that catches up after a restart.`,
		Example: `  moldau partitions throttle 200MB
  moldau partitions throttle off`,
		Args: cmdline.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var rate human.Size
			if args[0] != "off" && (rate.Set(args[0]) != nil || rate == 0) {
				return cmdline.Usagef("%s: want bytes a second, such as 50MB, or off", args[0])
			}
			return t.run(func(ctx context.Context, s *session, _ []string) error { return s.changeThrottle(ctx, rate) })(cmd, args)
		},
	}
}

// changeThrottle throttles all that moves; a rate of 0 removes all throttles.
func (s *session) changeThrottle(ctx context.Context, rate human.Size) error {
	moves, err := s.readMoves(ctx)
	switch {
	case err != nil:
	case rate == 0:
		err = s.removeAllThrottles(ctx)
	case len(moves) == 0:
		err = cmdline.WithHint(errors.New("no partition is on its way"), "'moldau partitions move --throttle' throttles from the start")
	default:
		err = s.setThrottles(ctx, moves, rate)
	}
	if err != nil {
		return err
	}
	return s.writeMoves(ctx, moves)
}

// throttles are configurations by resource and key. The values are lists.
type throttles map[resource]map[string][]string

func (t throttles) add(r resource, key, value string) {
	if t[r] == nil {
		t[r] = map[string][]string{}
	}
	if !slices.Contains(t[r][key], value) {
		t[r][key] = append(t[r][key], value)
	}
}

func brokerResource(id int32) resource {
	return resource{kmsg.ConfigResourceTypeBroker, human.Number(id)}
}

// throttlesOf gives what kafka-reassign-partitions sets for these moves: any replica that there is
// may have to lead, and the new ones follow.
func throttlesOf(moves []reassignment, rate human.Size) throttles {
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
			t.add(resource{kmsg.ConfigResourceTypeTopic, m.Topic}, key, fmt.Sprintf("%d:%d", m.Partition, broker))
			t.add(brokerResource(broker), leaderRateKey, human.Number(rate))
			t.add(brokerResource(broker), followerRateKey, human.Number(rate))
		}
	}
	return t
}

func (s *session) setThrottles(ctx context.Context, moves []reassignment, rate human.Size) error {
	return s.alterThrottles(ctx, kmsg.IncrementalAlterConfigOpSet, throttlesOf(moves, rate))
}

// removeThrottles removes those of moves that are over, but for what others need that go on.
func (s *session) removeThrottles(ctx context.Context, over []reassignment) error {
	others, err := s.readMoves(ctx)
	if err != nil {
		return err
	}
	t := throttlesOf(over, 0)
	for r, keys := range throttlesOf(others, 0) {
		for key := range keys {
			delete(t[r], key)
		}
	}
	return s.alterThrottles(ctx, kmsg.IncrementalAlterConfigOpDelete, t)
}

func (s *session) removeAllThrottles(ctx context.Context) error {
	metadata, err := s.admin.Metadata(ctx)
	if err != nil {
		return err
	}
	t := throttles{}
	for name := range metadata.Topics {
		t[resource{kmsg.ConfigResourceTypeTopic, name}] = map[string][]string{leaderReplicasKey: nil, followerReplicasKey: nil}
	}
	rates := map[string][]string{leaderRateKey: nil, followerRateKey: nil, logDirsRateKey: nil}
	for _, b := range metadata.Brokers {
		t[brokerResource(b.NodeID)] = rates
	}
	metadata.Topics.EachPartition(func(p kadm.PartitionDetail) { // For those that are down.
		for _, broker := range p.Replicas {
			t[brokerResource(broker)] = rates
		}
	})
	return s.alterThrottles(ctx, kmsg.IncrementalAlterConfigOpDelete, t)
}

// alterThrottles leaves out brokers that are down: only they themselves could be asked.
func (s *session) alterThrottles(ctx context.Context, op kmsg.IncrementalAlterConfigOp, t throttles) error {
	metadata, err := s.admin.BrokerMetadata(ctx)
	if err != nil {
		return err
	}
	changes := map[resource][]change{}
	for r, keys := range t {
		if r.kind == kmsg.ConfigResourceTypeBroker && !slices.ContainsFunc(metadata.Brokers.NodeIDs(), func(id int32) bool { return brokerResource(id) == r }) {
			if len(keys) > 0 {
				s.env.Notef("moldau: %v is down, and keeps its throttle as it is: 'moldau partitions throttle' changes it when it is back", r)
			}
			continue
		}
		for key, values := range keys {
			c := change{key: key, op: op}
			if op == kmsg.IncrementalAlterConfigOpSet {
				c.value = new(strings.Join(values, ","))
			}
			changes[r] = append(changes[r], c)
		}
	}
	if len(changes) == 0 {
		return nil
	}
	failed, err := s.alterEach(ctx, false, changes)
	for r, refusal := range failed {
		err = errors.Join(err, fmt.Errorf("the throttle of %v: %w", r, refusal))
	}
	return err
}
