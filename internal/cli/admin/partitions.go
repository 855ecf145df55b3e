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

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/placement"
)

func newPartitions(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "partitions",
		Aliases: []string{"partition"},
		Short:   "Move partitions between brokers, balance them, elect their leaders",
		Long: `Move partitions between brokers: empty one before it is stopped for good, give a new one
its share, have more replicas, bring the leaders back where they belong.

What moves is shown first. The cluster copies the records itself, and clients go on
meanwhile: 'moldau partitions status' shows how far it is, also from elsewhere.`,
		Example: `  moldau partitions balance --dry-run
  moldau partitions move --from 3
  moldau partitions move orders --replicas 3
  moldau partitions elect`,
	}
	t := newNoun(env, cmd)
	cmd.AddCommand(t.newPartitionsStatus(), t.newPartitionsMove(), t.newPartitionsBalance(), t.newPartitionsThrottle(), t.newPartitionsElect(), t.newPartitionsCancel())
	namedBy(cmd, "topic")
	return cmd
}

// partitionSelection picks partitions by topic and number; without a topic, all.
type partitionSelection struct {
	selection
	partitions *cmdline.Partitions
}

func (sel *partitionSelection) addFlags(env *cmdline.Env, cmd *cobra.Command) {
	sel.selection.addFlags(cmd, "topics")
	sel.partitions = cmdline.NewPartitions(env, cmd)
}

func (sel *partitionSelection) has(partition int32) bool {
	return len(*sel.partitions) == 0 || slices.Contains(*sel.partitions, partition)
}

// pickPartitions returns all topics there are, and whether a partition was meant. All that the
// arguments name has to be there: half of a plan is none.
func (s *session) pickPartitions(ctx context.Context, sel *partitionSelection, args []string) (kadm.TopicDetails, func(topic string, partition int32) bool, error) {
	names, failed, details, err := s.pickTopics(ctx, &sel.selection, args)
	if err != nil {
		return nil, nil, err
	}
	if len(failed) > 0 {
		return nil, nil, s.report(failed)
	}
	if len(args) == 0 {
		names = details.Names()
	}
	return details, func(topic string, partition int32) bool { return slices.Contains(names, topic) && sel.has(partition) }, nil
}

// reassignment is a partition on its way, in JSON.
type reassignment struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
	Adding    []int32 `json:"adding"`
	Removing  []int32 `json:"removing"`
	// LogDir is set if it is one replica that moves, within its broker.
	LogDir *logDirMove `json:"logDir,omitempty"`
	// CopiedBytes are those that the new replicas have, of SizeBytes.
	CopiedBytes *int64 `json:"copiedBytes"`
	SizeBytes   *int64 `json:"sizeBytes"`
}

// readReassignments lists the partitions that are on their way, of all topics.
func (s *session) readReassignments(ctx context.Context) ([]reassignment, error) {
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, s.client)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, cmdline.KafkaError(err, pointee(resp.ErrorMessage))
	}
	all := []reassignment{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			all = append(all, reassignment{Topic: t.Topic, Partition: p.Partition, Replicas: list(p.Replicas), Adding: list(p.AddingReplicas), Removing: list(p.RemovingReplicas)})
		}
	}
	slices.SortFunc(all, func(a, b reassignment) int { return comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition) })
	return all, nil
}

// addSizes finds out how far reassignments are. Sizes are an extra, which brokers may not tell.
func (s *session) addSizes(ctx context.Context, all []reassignment) {
	if len(all) == 0 {
		return
	}
	logs := s.readReplicaLogs(ctx)
	for i := range all {
		r := &all[i]
		whole, copied := int64(-1), int64(0)
		for _, broker := range r.Replicas {
			log, known := logs.current[place{r.Topic, r.Partition, broker}]
			switch {
			case !known:
			case slices.Contains(r.Adding, broker):
				copied += log.Size
			default:
				whole = max(whole, log.Size)
			}
		}
		if whole >= 0 && r.LogDir == nil {
			whole *= int64(len(r.Adding))
			copied = min(copied, whole) // Segments that the source deletes meanwhile.
			r.SizeBytes, r.CopiedBytes = &whole, &copied
		}
	}
}

// readMoves lists the partitions that are on their way to other brokers, and the replicas that are
// to other log directories.
func (s *session) readMoves(ctx context.Context) ([]reassignment, error) {
	all, err := s.readReassignments(ctx)
	if err != nil {
		return nil, err
	}
	all = append(all, s.readReplicaLogs(ctx).moves()...)
	slices.SortFunc(all, func(a, b reassignment) int {
		return cmp.Or(comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition), slices.Compare(a.Replicas, b.Replicas))
	})
	return all, nil
}

// writeMoves shows how far moves are.
func (s *session) writeMoves(ctx context.Context, all []reassignment) error {
	s.addSizes(ctx, all)
	return s.out.Write(all, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", "REPLICAS", "ADDING", "REMOVING", ">COPIED", ">SIZE")
		for _, r := range all {
			adding, removing := ids(r.Adding), ids(r.Removing)
			if d := r.LogDir; d != nil {
				adding, removing = inLogDir(d.Broker, d.To), inLogDir(d.Broker, d.From)
			}
			table.Row(r.Topic, r.Partition, ids(r.Replicas), adding, removing, knownSize(orUnknown(r.CopiedBytes)), knownSize(orUnknown(r.SizeBytes)))
		}
		return table.Write()
	})
}

// reassign asks for new replicas of partitions; nil ones cancel what is under way.
func (s *session) reassign(ctx context.Context, want map[string]map[int32][]int32) (failures, error) {
	var failed failures
	responses, err := s.admin.AlterPartitionAssignments(ctx, want)
	if err != nil {
		return nil, err
	}
	for _, r := range responses.Sorted() {
		failed.add(cmdline.KafkaError(r.Err, r.ErrMessage), "%s-%d", r.Topic, r.Partition)
	}
	return failed, nil
}

// cluster is what a plan rests on.
func (s *session) placementCluster(ctx context.Context, details kadm.TopicDetails, movable func(topic string, partition int32) bool) (*placement.Cluster, error) {
	metadata, err := s.admin.BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	nodes, err := s.brokers(ctx, metadata)
	if err != nil {
		return nil, err
	}
	under, err := s.readReassignments(ctx)
	if err != nil {
		return nil, err
	}
	moving := map[place]*reassignment{}
	for i, r := range under {
		moving[place{topic: r.Topic, partition: r.Partition}] = &under[i]
	}
	c := &placement.Cluster{}
	for _, n := range nodes {
		c.Brokers = append(c.Brokers, placement.Broker{ID: n.NodeID, Rack: pointee(n.Rack), Takes: !n.Fenced})
	}
	for _, d := range details.Sorted() {
		for _, p := range d.Partitions.Sorted() {
			replicas := p.Replicas
			if r := moving[place{topic: d.Topic, partition: p.Partition}]; r != nil { // It counts where it is going to be.
				replicas = slices.DeleteFunc(slices.Clone(r.Replicas), func(id int32) bool { return slices.Contains(r.Removing, id) })
			}
			c.Partitions = append(c.Partitions, placement.Partition{Topic: d.Topic, ID: p.Partition, Replicas: replicas, Fixed: !movable(d.Topic, p.Partition)})
		}
	}
	return c, nil
}

func (t *tool) newPartitionsStatus() *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Aliases: []string{"list", "ls"},
		Short:   "Show the partitions that are on their way, and how far they are",
		Long: `Show the partitions that are on their way to other brokers or log directories, and how far
they are.`,
		Example: `  moldau partitions status
  watch moldau partitions status`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(func(ctx context.Context, s *session, _ []string) error {
			all, err := s.readMoves(ctx)
			if err != nil {
				return err
			}
			return s.writeMoves(ctx, all)
		}),
	}
}

func (t *tool) newPartitionsCancel() *cobra.Command {
	var sel partitionSelection
	cmd := &cobra.Command{
		Use:   "cancel [TOPIC...]",
		Short: "Leave partitions where they were that are on their way",
		Long: `Leave partitions where they were that are on their way to other brokers or log
directories: those of some topics, or all. What has arrived already stays there. Their
throttles are removed.`,
		Example: `  moldau partitions cancel
  moldau partitions cancel orders -p 3`,
		ValidArgsFunction: t.conn.CompleteTopics,
	}
	sel.addFlags(t.env, cmd)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		_, meant, err := s.pickPartitions(ctx, &sel, args)
		if err != nil {
			return err
		}
		all, err := s.readMoves(ctx)
		if err != nil {
			return err
		}
		all = slices.DeleteFunc(all, func(r reassignment) bool { return !meant(r.Topic, r.Partition) })
		var stuck failures
		var req kadm.AlterPartitionAssignmentsReq
		for _, r := range all {
			if r.LogDir == nil {
				req.CancelAssign(r.Topic, r.Partition)
			} else {
				stuck.add(s.alterLogDir(ctx, &r, r.LogDir.From), "%s-%d on broker %d", r.Topic, r.Partition, r.LogDir.Broker)
			}
		}
		failed, err := s.reassign(ctx, req)
		if err != nil {
			return err
		}
		// It may have arrived in between.
		failed = slices.DeleteFunc(failed, func(err error) bool { return errors.Is(err, kerr.NoReassignmentInProgress) })
		failed = append(failed, stuck...)
		failed.add(s.removeThrottles(ctx, all), "remove the throttles")
		return s.finish(s.out.Write(all, func() error {
			table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", "STAYS-ON", "NOT-ON")
			for _, r := range all {
				if d := r.LogDir; d != nil {
					table.Row(r.Topic, r.Partition, inLogDir(d.Broker, d.From), inLogDir(d.Broker, d.To))
					continue
				}
				stays := slices.DeleteFunc(slices.Clone(r.Replicas), func(id int32) bool { return slices.Contains(r.Adding, id) })
				table.Row(r.Topic, r.Partition, ids(stays), ids(r.Adding))
			}
			return table.Write()
		}), failed)
	})
	return cmd
}

// checkBrokers tells of brokers that a person names and that could not take replicas.
func checkBrokers(c *placement.Cluster, named []int32, toTake bool) error {
	for _, id := range named {
		i := slices.IndexFunc(c.Brokers, func(b placement.Broker) bool { return b.ID == id })
		if i < 0 {
			return cmdline.WithHint(fmt.Errorf("there is no broker %d", id), "'moldau cluster status' lists them")
		}
		if toTake && !c.Brokers[i].Takes {
			return fmt.Errorf("broker %d is fenced: it cannot take replicas", id)
		}
	}
	return nil
}
