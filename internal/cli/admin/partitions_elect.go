package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newPartitionsElect() *cobra.Command {
	var elect partitionsElect
	cmd := &cobra.Command{
		Use:   "elect [TOPIC...]",
		Short: "Restore preferred leaders, or force an unclean leader election",
		Long:  "Make the preferred broker, which is the first replica, the leader of partitions again.\nAfter a broker was down, other brokers lead its partitions. The cluster also restores the\npreferred leaders by itself after a while.\n\nWith --unclean, partitions without a leader get a leader that is not in sync. Acknowledged\nrecords that this replica does not have are lost permanently, so use it only if the other\nreplicas will never return. Moldau elects the live replica with the most complete log.\nApache Kafka elects the first live replica; if that one is empty, this command fails.",
		Example: `  moldau partitions elect
  moldau partitions elect orders -p 0 --unclean`,
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(elect.run),
	}
	elect.addFlags(t.env, cmd)
	cmd.Flags().BoolVar(&elect.unclean, "unclean", false, "elect out-of-sync replicas for partitions that have no leader")
	cmd.Flags().BoolVar(&elect.dryRun, "dry-run", false, "show which partitions would get another leader, and elect none")
	elect.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type partitionsElect struct {
	partitionSelection
	confirm         *cmdline.Confirmation
	unclean, dryRun bool
}

// Election is the planned or actual outcome of a leader election for one partition. A leader of -1 means none, or not
// yet known.
type Election struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Previous  int32   `json:"previousLeader"`
	Leader    int32   `json:"leader"`
	Status    string  `json:"status"`
	Error     *string `json:"error,omitempty"`
}

func (e *partitionsElect) run(ctx context.Context, s *session, args []string) error {
	details, selected, err := s.pickPartitions(ctx, &e.partitionSelection, args)
	if err != nil {
		return err
	}
	elections, set := []Election{}, kadm.TopicsSet{}
	for _, d := range details.Sorted() {
		for _, p := range d.Partitions.Sorted() {
			needed := p.Leader != preferredLeader(p)
			if e.unclean {
				needed = offline(p)
			}
			if !needed || !selected(d.Topic, p.Partition) {
				continue
			}
			one := Election{Topic: d.Topic, Partition: p.Partition, Previous: p.Leader, Leader: preferredLeader(p), Status: "would be elected"}
			if e.unclean {
				one.Leader = -1 // The controller chooses among the live replicas.
			}
			elections = append(elections, one)
			set.Add(d.Topic, p.Partition)
		}
	}
	if e.dryRun || len(elections) == 0 {
		return s.writeElections(elections)
	}
	how := kadm.ElectPreferredReplica
	if e.unclean {
		how = kadm.ElectLiveReplica
		if failed := s.emptyLeaders(ctx, details, elections); len(failed) > 0 {
			return s.report(failed)
		}
		if err := e.confirm.Ask(ctx, "Elect leaders of %s that may be missing acknowledged records?", human.Count(len(elections), "partition")); err != nil {
			return err
		}
	}
	return e.elect(ctx, s, how, set, elections)
}

// emptyLeaders returns an error for each partition whose first live replica is empty and on a broker of Apache Kafka,
// while another replica has records. Kafka would elect the empty one, and the other would be truncated to it.
func (s *session) emptyLeaders(ctx context.Context, details kadm.TopicDetails, elections []Election) (failed failures) {
	l := s.readReplicaLogs(ctx)
	for _, e := range elections {
		var logs []kadm.DescribedLogDirPartition
		for _, broker := range details[e.Topic].Partitions[e.Partition].Replicas {
			if log, ok := l.current[replicaKey{e.Topic, e.Partition, broker}]; ok {
				logs = append(logs, log)
			}
		}
		if len(logs) == 0 || logs[0].Size > 0 || s.isMoldau(ctx, logs[0].Broker) {
			continue
		}
		largest := slices.MaxFunc(logs, func(a, b kadm.DescribedLogDirPartition) int {
			return cmp.Compare(a.Size, b.Size)
		})
		if largest.Size > 0 {
			const hint = "make broker %d the first replica with 'moldau partitions move --plan FILE --no-wait', " +
				"and elect again"
			err := fmt.Errorf("broker %d would be elected with an empty log, while broker %d has %s",
				logs[0].Broker, largest.Broker, human.Bytes(largest.Size))
			failed.add(cmdline.WithHint(err, hint, largest.Broker), "elect a leader of %s-%d", e.Topic, e.Partition)
		}
	}
	return failed
}

// isMoldau reports whether the broker has a setting that only Moldau has.
func (s *session) isMoldau(ctx context.Context, broker int32) bool {
	r := ConfigResource{kmsg.ConfigResourceTypeBroker, fmt.Sprint(broker)}
	configs, _, _ := s.describeConfigs(ctx, []string{"moldau.http.listener"}, r)
	return len(configs[r]) > 0
}

func (e *partitionsElect) elect(ctx context.Context, s *session, how kadm.ElectLeadersHow, set kadm.TopicsSet, elections []Election) error {
	errs, err := s.electLeaders(ctx, how, set)
	if err != nil {
		return err
	}
	var failed failures
	elected := map[string]map[int32]bool{}
	for i := range elections {
		one := &elections[i]
		if err := errs[replicaKey{topic: one.Topic, partition: one.Partition}]; err != nil {
			one.Status, one.Error, one.Leader = StatusFailed, errorText(err), one.Previous
			failed.add(err, "elect a leader of %s-%d", one.Topic, one.Partition)
			continue
		}
		one.Status = "elected"
		if elected[one.Topic] == nil {
			elected[one.Topic] = map[int32]bool{}
		}
		elected[one.Topic][one.Partition] = true
	}
	// Brokers learn of the new leaders shortly after the controller responds.
	if err := s.awaitTopics(ctx, sortedKeys(elected), "led", func(details kadm.TopicDetails) bool {
		for i := range elections {
			one := &elections[i]
			p := details[one.Topic].Partitions[one.Partition]
			if elected[one.Topic][one.Partition] && (offline(p) || !e.unclean && p.Leader != one.Leader) {
				return false
			}
			one.Leader = p.Leader
		}
		return true
	}); err != nil {
		return err
	}
	return s.finish(s.writeElections(elections), failed)
}

func (s *session) writeElections(elections []Election) error {
	return s.out.Write(elections, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">FROM", ">TO", "STATUS")
		for _, e := range elections {
			table.Row(e.Topic, e.Partition, known(int64(e.Previous)), known(int64(e.Leader)), s.status(e.Status))
		}
		return table.Write()
	})
}

// electLeaders runs leader elections and returns the errors by partition. A partition that needs no election is not an
// error.
func (s *session) electLeaders(ctx context.Context, how kadm.ElectLeadersHow, set kadm.TopicsSet) (map[replicaKey]error, error) {
	results, err := s.admin.ElectLeaders(ctx, how, set)
	failed := map[replicaKey]error{}
	for _, partitions := range results {
		for _, r := range partitions {
			if r.Err != nil && !errors.Is(r.Err, kerr.ElectionNotNeeded) {
				failed[replicaKey{topic: r.Topic, partition: r.Partition}] = cmdline.KafkaError(r.Err, r.ErrMessage)
			}
		}
	}
	return failed, err
}
