package kafkascripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
)

// replica identifies the replica of a partition on one broker.
type replica struct {
	partition kafka.TopicPartition
	broker    int32
}

func (r replica) String() string { return fmt.Sprintf("%v-%d", r.partition, r.broker) }

// replicaDirs holds the log directories of replicas.
type replicaDirs map[replica]string

// replicas returns the replicas, sorted by broker and partition.
func (d replicaDirs) replicas() []replica {
	return sorts.SortedKeysFunc(d, func(a, b replica) int {
		return cmp.Or(cmp.Compare(a.broker, b.broker), a.partition.Compare(b.partition))
	})
}

// readReplicaDirs returns the log directories of the replicas of the partitions on the running brokers. future holds
// the destinations of the moves in progress.
func readReplicaDirs(
	ctx context.Context, c *cluster, partitions []kafka.TopicPartition,
) (current, future replicaDirs, _ error) {
	current, future = replicaDirs{}, replicaDirs{}
	if len(partitions) == 0 {
		return current, future, nil
	}
	set := topicsSet(partitions)
	brokers, err := c.nodeIDs(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, broker := range brokers {
		dirs, err := kadm.NewClient(c.kgo).DescribeBrokerLogDirs(ctx, broker, set)
		if err != nil {
			return nil, nil, err
		}
		dirs.EachPartition(func(p kadm.DescribedLogDirPartition) {
			r := replica{kafka.TopicPartition{Topic: p.Topic, Partition: p.Partition}, broker}
			if p.IsFuture {
				future[r] = p.Dir
			} else {
				current[r] = p.Dir
			}
		})
	}
	return current, future, nil
}

func (d replicaDirs) partitions() []kafka.TopicPartition {
	var partitions []kafka.TopicPartition
	for r := range d {
		partitions = append(partitions, r.partition)
	}
	return partitions
}

// logDirRetryDelay is the delay before a move is requested again from a broker that does not have the replica yet.
const logDirRetryDelay = 100 * time.Millisecond

func startLogDirMoves(ctx context.Context, in *invocation, c *cluster, targets replicaDirs) error {
	deadline := in.env.Now().Add(time.Duration(in.int64("timeout")) * time.Millisecond)
	for pending := maps.Clone(targets); ; {
		for _, r := range pending.replicas() {
			err := alterLogDir(ctx, c, r, pending[r])
			if errors.Is(err, kerr.ReplicaNotAvailable) {
				continue
			}
			if err != nil {
				return cmdline.WithHint(failf("Failed to alter dir for %v", r), "%s", javaString(err))
			}
			in.printf("Successfully started moving log directory to %s for replica %v with broker %d \n",
				pending[r], r.partition, r.broker)
			delete(pending, r)
		}
		if len(pending) == 0 {
			return nil
		}
		if !in.env.Now().Before(deadline) {
			return terseError(fmt.Sprintf("Timed out before log directory move%s could be started for: %s",
				pluralSuffix(len(pending)), joinValues(pending.replicas(), ",")))
		}
		if err := pause.For(ctx, logDirRetryDelay); err != nil {
			return err
		}
	}
}

func alterLogDir(ctx context.Context, c *cluster, r replica, dir string) error {
	topic, partition := r.partition.Topic, r.partition.Partition
	results, err := kadm.NewClient(c.kgo).AlterBrokerReplicaLogDirs(ctx, r.broker,
		kadm.AlterReplicaLogDirsReq{dir: {topic: {partition: {}}}})
	return cmp.Or(err, results[topic][partition].Err)
}

// verifyLogDirMoves prints the state of each move, and reports whether none is missing or in progress.
func verifyLogDirMoves(ctx context.Context, in *invocation, c *cluster, targets replicaDirs) (done bool, _ error) {
	current, future, err := readReplicaDirs(ctx, c, targets.partitions())
	if err != nil {
		return false, err
	}
	done = true
	var lines []string
	for _, r := range targets.replicas() {
		var line string
		switch target := targets[r]; {
		case current[r] == "":
			line = fmt.Sprintf("Partition %v is not found in any live log dir on broker %d. There is likely an "+
				"offline log directory on the broker.", r.partition, r.broker)
		case future[r] == target:
			line = fmt.Sprintf("Reassignment of replica %v is still in progress.", r)
		case future[r] != "":
			line = fmt.Sprintf("Partition %v on broker %d is being moved to log dir %s instead of %s.",
				r.partition, r.broker, future[r], target)
		case current[r] == target:
			line = fmt.Sprintf("Reassignment of replica %v completed successfully.", r)
		default:
			line = fmt.Sprintf("Partition %v on broker %d is not being moved from log dir %s to %s.",
				r.partition, r.broker, current[r], target)
		}
		lines = append(lines, line)
		done = done && current[r] != "" && future[r] == ""
	}
	in.println(strings.Join(lines, "\n"))
	return done, nil
}

// cancelLogDirMoves moves the replicas whose move is in progress back to their current directories.
func cancelLogDirMoves(ctx context.Context, in *invocation, c *cluster, targets replicaDirs) error {
	current, future, err := readReplicaDirs(ctx, c, targets.partitions())
	if err != nil {
		return err
	}
	maps.DeleteFunc(current, func(r replica, _ string) bool { return targets[r] == "" || future[r] == "" })
	if len(current) == 0 {
		in.printf("None of the specified partition moves are active.") // Kafka's tool prints no line ending here.
	}
	return startLogDirMoves(ctx, in, c, current)
}
