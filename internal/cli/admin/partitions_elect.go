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

func (t *tool) newPartitionsElect() *cobra.Command {
	var elect partitionsElect
	cmd := &cobra.Command{
		Use:   "elect [TOPIC...]",
		Short: "Bring leaders back to the preferred brokers, or elect one at the price of records",
		Long: `Have partitions led by their preferred broker again, the first of their replicas: after
a broker was down, others lead what was its. The cluster does it by itself after a while.

With --unclean, partitions without a leader get one that is not in sync. Records that it
lacks are lost for good, although they were acknowledged: it is for when the other
replicas never come back. Moldau elects the live replica with the most complete log.
Apache Kafka elects the first live replica; if that is empty, this command refuses.`,
		Example: `  moldau partitions elect
  moldau partitions elect orders -p 0 --unclean`,
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(elect.run),
	}
	elect.addFlags(t.env, cmd)
	cmd.Flags().BoolVar(&elect.unclean, "unclean", false, "elect leaders that lack records, where there is no other")
	cmd.Flags().BoolVar(&elect.dryRun, "dry-run", false, "show who would get another leader, and elect none")
	elect.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type partitionsElect struct {
	partitionSelection
	confirm         *cmdline.Confirmation
	unclean, dryRun bool
}

// election is what became of a partition, in JSON.
type election struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Previous  int32   `json:"previousLeader"`
	Leader    int32   `json:"leader"`
	Status    string  `json:"status"`
	Error     *string `json:"error,omitempty"`
}

func (e *partitionsElect) run(ctx context.Context, s *session, args []string) error {
	details, meant, err := s.pickPartitions(ctx, &e.partitionSelection, args)
	if err != nil {
		return err
	}
	elections, set := []election{}, kadm.TopicsSet{}
	for _, d := range details.Sorted() {
		for _, p := range d.Partitions.Sorted() {
			needed := p.Leader != preferred(p)
			if e.unclean {
				needed = offline(p)
			}
			if !needed || !meant(d.Topic, p.Partition) {
				continue
			}
			one := election{Topic: d.Topic, Partition: p.Partition, Previous: p.Leader, Leader: preferred(p), Status: "would be elected"}
			if e.unclean {
				one.Leader = -1 // Whoever is there.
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
		if err := e.confirm.Ask(ctx, "Elect leaders of %s that may lack acknowledged records?", human.Count(len(elections), "partition")); err != nil {
			return err
		}
	}
	return e.elect(ctx, s, how, set, elections)
}

// emptyLeaders returns an error for each partition whose first live replica is empty and on a broker of Apache Kafka,
// while another replica has records. Kafka would elect the empty one, and the other would be truncated to it.
func (s *session) emptyLeaders(ctx context.Context, details kadm.TopicDetails, elections []election) (failed failures) {
	l := s.readReplicaLogs(ctx)
	for _, e := range elections {
		var logs []kadm.DescribedLogDirPartition
		for _, broker := range details[e.Topic].Partitions[e.Partition].Replicas {
			if log, ok := l.current[place{e.Topic, e.Partition, broker}]; ok {
				logs = append(logs, log)
			}
		}
		if len(logs) == 0 || logs[0].Size > 0 || s.isMoldau(ctx, logs[0].Broker) {
			continue
		}
		most := slices.MaxFunc(logs, func(a, b kadm.DescribedLogDirPartition) int {
			return cmp.Compare(a.Size, b.Size)
		})
		if most.Size > 0 {
			const hint = "make broker %d the first replica with 'moldau partitions move --plan FILE --no-wait', " +
				"and elect again"
			err := fmt.Errorf("broker %d would be elected with an empty log, while broker %d has %s",
				logs[0].Broker, most.Broker, human.Bytes(most.Size))
			failed.add(cmdline.WithHint(err, hint, most.Broker), "elect a leader of %s-%d", e.Topic, e.Partition)
		}
	}
	return failed
}

// isMoldau reports whether the broker has a setting that only Moldau has.
func (s *session) isMoldau(ctx context.Context, broker int32) bool {
	r := resource{kmsg.ConfigResourceTypeBroker, fmt.Sprint(broker)}
	configs, _, _ := s.describe(ctx, []string{"moldau.http.listener"}, r)
	return len(configs[r]) > 0
}

func (e *partitionsElect) elect(ctx context.Context, s *session, how kadm.ElectLeadersHow, set kadm.TopicsSet, elections []election) error {
	errs, err := s.electLeaders(ctx, how, set)
	if err != nil {
		return err
	}
	var failed failures
	elected := map[string]map[int32]bool{}
	for i := range elections {
		one := &elections[i]
		if err := errs[place{topic: one.Topic, partition: one.Partition}]; err != nil {
			one.Status, one.Error, one.Leader = statusFailed, errorText(err), one.Previous
			failed.add(err, "elect a leader of %s-%d", one.Topic, one.Partition)
			continue
		}
		one.Status = "elected"
		if elected[one.Topic] == nil {
			elected[one.Topic] = map[int32]bool{}
		}
		elected[one.Topic][one.Partition] = true
	}
	// Brokers hear of it a moment later.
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

func (s *session) writeElections(elections []election) error {
	return s.out.Write(elections, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">FROM", ">TO", "STATUS")
		for _, e := range elections {
			table.Row(e.Topic, e.Partition, known(int64(e.Previous)), known(int64(e.Leader)), s.status(e.Status))
		}
		return table.Write()
	})
}

// electLeaders elects leaders of partitions, which may have the right ones already, and gives
// the errors of those that got none.
func (s *session) electLeaders(ctx context.Context, how kadm.ElectLeadersHow, set kadm.TopicsSet) (map[place]error, error) {
	results, err := s.admin.ElectLeaders(ctx, how, set)
	failed := map[place]error{}
	for _, partitions := range results {
		for _, r := range partitions {
			if r.Err != nil && !errors.Is(r.Err, kerr.ElectionNotNeeded) {
				failed[place{topic: r.Topic, partition: r.Partition}] = cmdline.KafkaError(r.Err, r.ErrMessage)
			}
		}
	}
	return failed, err
}
