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
		Long:    "Move partitions between brokers: empty a broker before it is decommissioned, give a new\nbroker its share, add replicas, or restore the preferred leaders.\n\nThe plan is shown first. The cluster copies the records itself while clients keep\nworking. 'moldau partitions status' shows the progress, also from another machine.",
		Example: `  moldau partitions balance --dry-run
  moldau partitions move --from 3
  moldau partitions move orders --replicas 3
  moldau partitions elect`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(t.newPartitionsStatus(), t.newPartitionsMove(), t.newPartitionsBalance(), t.newPartitionsThrottle(), t.newPartitionsElect(), t.newPartitionsCancel())
	namedBy(cmd, "topic")
	return cmd
}

// partitionSelection holds the flags that select partitions by topic and number.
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

// pickPartitions returns the metadata of all topics, and a function that reports whether a partition is selected. Every
// named topic must exist, because a partial plan would be misleading.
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

// Reassignment is a partition move in progress.
type Reassignment struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
	Adding    []int32 `json:"adding"`
	Removing  []int32 `json:"removing"`
	// LogDir is set if a single replica moves between log directories of its broker.
	LogDir *LogDirMove `json:"logDir,omitempty"`
	// CopiedBytes is how much of SizeBytes the new replicas already have. Both are nil if they are unknown.
	CopiedBytes *int64 `json:"copiedBytes"`
	SizeBytes   *int64 `json:"sizeBytes"`
}

// readReassignments returns the reassignments between brokers that are in progress, for all topics.
func (s *session) readReassignments(ctx context.Context) ([]Reassignment, error) {
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, s.client)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, cmdline.KafkaError(err, orEmpty(resp.ErrorMessage))
	}
	all := []Reassignment{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			all = append(all, Reassignment{Topic: t.Topic, Partition: p.Partition, Replicas: nonNil(p.Replicas), Adding: nonNil(p.AddingReplicas), Removing: nonNil(p.RemovingReplicas)})
		}
	}
	slices.SortFunc(all, func(a, b Reassignment) int { return comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition) })
	return all, nil
}

// addSizes fills in the progress of the reassignments. Sizes that brokers do not report stay nil.
func (s *session) addSizes(ctx context.Context, all []Reassignment) {
	if len(all) == 0 {
		return
	}
	logs := s.readReplicaLogs(ctx)
	for i := range all {
		r := &all[i]
		total, copied := int64(-1), int64(0)
		for _, broker := range r.Replicas {
			log, known := logs.current[replicaKey{r.Topic, r.Partition, broker}]
			switch {
			case !known:
			case slices.Contains(r.Adding, broker):
				copied += log.Size
			default:
				total = max(total, log.Size)
			}
		}
		if total >= 0 && r.LogDir == nil {
			total *= int64(len(r.Adding))
			copied = min(copied, total) // The copy can be larger if the source has deleted segments in the meantime.
			r.SizeBytes, r.CopiedBytes = &total, &copied
		}
	}
}

// readMoves returns the moves in progress, both between brokers and between log directories.
func (s *session) readMoves(ctx context.Context) ([]Reassignment, error) {
	all, err := s.readReassignments(ctx)
	if err != nil {
		return nil, err
	}
	all = append(all, s.readReplicaLogs(ctx).moves()...)
	slices.SortFunc(all, func(a, b Reassignment) int {
		return cmp.Or(comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition), slices.Compare(a.Replicas, b.Replicas))
	})
	return all, nil
}

// writeMoves prints moves with their progress.
func (s *session) writeMoves(ctx context.Context, all []Reassignment) error {
	s.addSizes(ctx, all)
	return s.out.Write(all, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", "REPLICAS", "ADDING", "REMOVING", ">COPIED", ">SIZE")
		for _, r := range all {
			adding, removing := joinIDs(r.Adding), joinIDs(r.Removing)
			if d := r.LogDir; d != nil {
				adding, removing = inLogDir(d.Broker, d.To), inLogDir(d.Broker, d.From)
			}
			table.Row(r.Topic, r.Partition, joinIDs(r.Replicas), adding, removing, knownSize(orUnknown(r.CopiedBytes)), knownSize(orUnknown(r.SizeBytes)))
		}
		return table.Write()
	})
}

// reassign requests new replica lists for partitions. A nil list cancels the reassignment in progress.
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

// placementCluster returns the brokers and partitions in the form that package placement plans with.
func (s *session) placementCluster(ctx context.Context, details kadm.TopicDetails, movable func(topic string, partition int32) bool) (*placement.Cluster, error) {
	metadata, err := s.admin.BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	nodes, err := s.brokers(ctx, metadata)
	if err != nil {
		return nil, err
	}
	inProgress, err := s.readReassignments(ctx)
	if err != nil {
		return nil, err
	}
	moving := map[replicaKey]*Reassignment{}
	for i, r := range inProgress {
		moving[replicaKey{topic: r.Topic, partition: r.Partition}] = &inProgress[i]
	}
	c := &placement.Cluster{}
	for _, n := range nodes {
		c.Brokers = append(c.Brokers, placement.Broker{ID: n.NodeID, Rack: orEmpty(n.Rack), Takes: !n.Fenced})
	}
	for _, d := range details.Sorted() {
		for _, p := range d.Partitions.Sorted() {
			replicas := p.Replicas
			if r := moving[replicaKey{topic: d.Topic, partition: p.Partition}]; r != nil { // A moving partition counts with its target replicas.
				replicas = slices.DeleteFunc(slices.Clone(r.Replicas), func(id int32) bool { return slices.Contains(r.Removing, id) })
			}
			c.Partitions = append(c.Partitions, placement.Partition{Topic: d.Topic, ID: p.Partition, Replicas: replicas, Fixed: !movable(d.Topic, p.Partition)})
		}
	}
	return c, nil
}

func (t *commandGroup) newPartitionsStatus() *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Aliases: []string{"list", "ls"},
		Short:   "Show the progress of partition moves",
		Long:    "Show the partitions that are moving to other brokers or log directories, and their\nprogress.",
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

func (t *commandGroup) newPartitionsCancel() *cobra.Command {
	var sel partitionSelection
	cmd := &cobra.Command{
		Use:   "cancel [TOPIC...]",
		Short: "Cancel partition moves that are in progress",
		Long:  "Cancel the moves to other brokers or log directories, for some topics or for all.\nCompleted moves are not undone. The throttles of the cancelled moves are removed.",
		Example: `  moldau partitions cancel
  moldau partitions cancel orders -p 3`,
		ValidArgsFunction: t.conn.CompleteTopics,
	}
	sel.addFlags(t.env, cmd)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		_, selected, err := s.pickPartitions(ctx, &sel, args)
		if err != nil {
			return err
		}
		all, err := s.readMoves(ctx)
		if err != nil {
			return err
		}
		all = slices.DeleteFunc(all, func(r Reassignment) bool { return !selected(r.Topic, r.Partition) })
		var logDirFailures failures
		var req kadm.AlterPartitionAssignmentsReq
		for _, r := range all {
			if r.LogDir == nil {
				req.CancelAssign(r.Topic, r.Partition)
			} else {
				logDirFailures.add(s.alterLogDir(ctx, &r, r.LogDir.From), "%s-%d on broker %d", r.Topic, r.Partition, r.LogDir.Broker)
			}
		}
		failed, err := s.reassign(ctx, req)
		if err != nil {
			return err
		}
		// The move may have completed in the meantime.
		failed = slices.DeleteFunc(failed, func(err error) bool { return errors.Is(err, kerr.NoReassignmentInProgress) })
		failed = append(failed, logDirFailures...)
		failed.add(s.removeThrottles(ctx, all), "remove the throttles")
		return s.finish(s.out.Write(all, func() error {
			table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", "STAYS-ON", "NOT-ON")
			for _, r := range all {
				if d := r.LogDir; d != nil {
					table.Row(r.Topic, r.Partition, inLogDir(d.Broker, d.From), inLogDir(d.Broker, d.To))
					continue
				}
				stays := slices.DeleteFunc(slices.Clone(r.Replicas), func(id int32) bool { return slices.Contains(r.Adding, id) })
				table.Row(r.Topic, r.Partition, joinIDs(stays), joinIDs(r.Adding))
			}
			return table.Write()
		}), failed)
	})
	return cmd
}

// checkBrokers returns an error if a named broker does not exist or, when asTarget is true, is fenced.
func checkBrokers(c *placement.Cluster, named []int32, asTarget bool) error {
	for _, id := range named {
		i := slices.IndexFunc(c.Brokers, func(b placement.Broker) bool { return b.ID == id })
		if i < 0 {
			return cmdline.WithHint(fmt.Errorf("there is no broker %d", id), "'moldau cluster status' lists them")
		}
		if asTarget && !c.Brokers[i].Takes {
			return fmt.Errorf("broker %d is fenced: it cannot take replicas", id)
		}
	}
	return nil
}
