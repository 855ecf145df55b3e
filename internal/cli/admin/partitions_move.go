package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/placement"
)

func (t *commandGroup) newPartitionsMove() *cobra.Command {
	var move partitionsMove
	cmd := &cobra.Command{
		Use:   "move [TOPIC...]",
		Short: "Move partitions to other brokers, or give them more or fewer replicas",
		Long:  "Move the replicas of some or all topics to other brokers. As few replicas as possible\nmove, and the replicas of a partition stay in different racks. Move them away from some\nbrokers (--from) or only to some brokers (--to), or change their number (--replicas).\n--plan takes an exact assignment in the format of kafka-reassign-partitions, with disks in\nlog_dirs; --dry-run -o json writes such a plan.\n\nThe command shows the plan, asks for confirmation, and waits until the move is complete.\nIf it is interrupted, the move continues; 'moldau partitions cancel' stops it.",
		Example: `  moldau partitions move --from 3                    # empty broker 3
  moldau partitions move orders --to 1,2,4 --throttle 50MB
  moldau partitions move orders --replicas 3
  moldau partitions move --from 3 --dry-run -o json >plan.json
  moldau partitions move --plan plan.json -y`,
		ValidArgsFunction: t.conn.CompleteTopics,
	}
	flags := cmd.Flags()
	flags.Int32SliceVar(&move.from, "from", nil, "move all replicas off these `brokers`")
	flags.Int32SliceVar(&move.to, "to", nil, "place replicas only on these `brokers`")
	flags.IntVar(&move.replicas, "replicas", 0, "the new number of replicas of each partition")
	flags.StringVar(&move.file, "plan", "", "JSON `file` with the new replicas of partitions; - is standard input")
	cmdline.HideDefault(flags, "from", "to")
	for _, name := range []string{"from", "to"} {
		t.env.CompleteFlag(cmd, name, t.conn.CompleteBrokers)
	}
	move.addFlags(t.env, cmd)
	move.addPlanFlags(t.env, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := move.check(cmd, args); err != nil {
			return err
		}
		return t.run(move.run)(cmd, args)
	}
	return cmd
}

type partitionsMove struct {
	partitionSelection
	moveFlags
	from, to []int32
	replicas int
	file     string
}

func (m *partitionsMove) check(cmd *cobra.Command, args []string) error {
	changed := cmd.Flags().Changed
	switch {
	case changed("replicas") && m.replicas < 1:
		return cmdline.Usagef("--replicas %d: want 1 at least", m.replicas)
	case m.file != "" && (len(args) > 0 || changed("from") || changed("to") || changed("replicas") || changed("partitions")):
		return cmdline.Usagef("--plan cannot be combined with topics or other selection flags")
	case m.file == "" && len(m.from)+len(m.to)+m.replicas == 0:
		return cmdline.WithHint(cmdline.Usagef("no target given: want --from, --to, --replicas or --plan"), "'moldau partitions balance' chooses the targets itself")
	}
	return nil
}

func (m *partitionsMove) run(ctx context.Context, s *session, args []string) error {
	details, movable, err := s.pickPartitions(ctx, &m.partitionSelection, args)
	if err != nil {
		return err
	}
	c, err := s.placementCluster(ctx, details, movable)
	if err != nil {
		return err
	}
	if m.file != "" {
		planned, err := s.readPlan(m.file, c)
		if err != nil {
			return err
		}
		return m.carryOut(ctx, s, planned, details)
	}
	if err := errors.Join(checkBrokers(c, m.from, false), checkBrokers(c, m.to, true)); err != nil {
		return err
	}
	for i := range c.Brokers {
		b := &c.Brokers[i]
		b.Leaves = slices.Contains(m.from, b.ID) || len(m.to) > 0 && !slices.Contains(m.to, b.ID)
	}
	changes, err := placement.Move(*c, m.replicas)
	if err != nil {
		return err
	}
	return m.carryOut(ctx, s, plannedMoves(changes), details)
}

// ReassignmentPlan is a plan for moving partitions. Its JSON is the format of kafka-reassign-partitions, which ignores
// the additional fields.
type ReassignmentPlan struct {
	Version    int           `json:"version"`
	Partitions []PlannedMove `json:"partitions"`
}

// PlannedMove is the planned or actual outcome of moving one partition.
type PlannedMove struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
	// LogDirs is empty, or has one directory for each entry of Replicas.
	LogDirs  []string `json:"log_dirs,omitempty"`
	Previous []int32  `json:"previousReplicas,omitempty"`
	// CopyBytes is the amount of data that the move copies, or nil if it is unknown.
	CopyBytes *int64  `json:"copyBytes,omitempty"`
	Status    string  `json:"status,omitempty"`
	Error     *string `json:"error,omitempty"`

	logDirMoves []Reassignment
}

func plannedMoves(changes []placement.Change) (planned []PlannedMove) {
	for _, c := range changes {
		planned = append(planned, PlannedMove{Topic: c.Topic, Partition: c.ID, Replicas: c.To, Previous: c.From})
	}
	return planned
}

func (p *PlannedMove) reassigns() bool { return !slices.Equal(p.Previous, p.Replicas) }

func (p *PlannedMove) added() []int32 {
	c := placement.Change{From: p.Previous, To: p.Replicas}
	return c.Added()
}

// Copies returns how many copies of the partition's log the move makes.
func (p *PlannedMove) Copies() int {
	n := len(p.added())
	for _, m := range p.logDirMoves {
		if m.LogDir.From != "" && m.LogDir.From != m.LogDir.To {
			n++
		}
	}
	return n
}

// Destination formats the target replicas, each with its log directory if the plan names one.
func (p *PlannedMove) Destination() string {
	all := make([]string, len(p.Replicas))
	for i, broker := range p.Replicas {
		if all[i] = human.Number(broker); len(p.LogDirs) > 0 && p.LogDirs[i] != AnyLogDir {
			all[i] = inLogDir(broker, p.LogDirs[i])
		}
	}
	return strings.Join(all, ",")
}

func (p *PlannedMove) fail(err error, failed *failures) {
	p.Status, p.Error = StatusFailed, errorText(err)
	failed.add(err, "move %s-%d", p.Topic, p.Partition)
}

// readPlan reads a reassignment plan from a file, or from standard input if name is "-".
func (s *session) readPlan(name string, c *placement.Cluster) ([]PlannedMove, error) {
	in := s.env.In
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return nil, cmdline.Usagef("--plan: %w", err)
		}
		defer func() { _ = file.Close() }() // The file was only read, so an error is harmless.
		in = file
	}
	var plan ReassignmentPlan
	if err := json.NewDecoder(io.LimitReader(in, maxPlanBytes)).Decode(&plan); err != nil {
		return nil, cmdline.Usagef(`--plan %s: want JSON such as {"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1,2,3]}]}: %w`, name, err)
	}
	var planned []PlannedMove
	for _, p := range plan.Partitions {
		i := slices.IndexFunc(c.Partitions, func(existing placement.Partition) bool {
			return existing.Topic == p.Topic && existing.ID == p.Partition
		})
		if i < 0 {
			return nil, fmt.Errorf("--plan %s: there is no partition %s-%d", name, p.Topic, p.Partition)
		}
		if len(p.Replicas) == 0 {
			return nil, cmdline.Usagef("--plan %s: %s-%d has no replicas", name, p.Topic, p.Partition)
		}
		if len(p.LogDirs) > 0 && len(p.LogDirs) != len(p.Replicas) {
			return nil, cmdline.Usagef(`--plan %s: %s-%d needs as many log_dirs as replicas; "any" lets the broker choose`, name, p.Topic, p.Partition)
		}
		planned = append(planned, PlannedMove{Topic: p.Topic, Partition: p.Partition, Replicas: p.Replicas, LogDirs: p.LogDirs, Previous: c.Partitions[i].Replicas})
	}
	return planned, nil
}

// maxPlanBytes limits the size of a plan file. It is enough for a million partitions.
const maxPlanBytes = 256 << 20

func (t *commandGroup) newPartitionsBalance() *cobra.Command {
	var balance partitionsBalance
	cmd := &cobra.Command{
		Use:   "balance [TOPIC...]",
		Short: "Spread replicas and leaders evenly over brokers and racks",
		Long:  "Spread the replicas and leaders of some or all topics evenly over the running brokers,\nand keep the replicas of a partition in different racks. As few replicas as possible move,\nso a new broker gets its share and nothing else changes. Partitions are counted without\nregard to their size.\n\nThe command shows the plan, asks for confirmation, and waits until the move is complete.",
		Example: `  moldau partitions balance --dry-run
  moldau partitions balance orders payments -y`,
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(balance.run),
	}
	balance.addFlags(t.env, cmd)
	balance.addPlanFlags(t.env, cmd)
	return cmd
}

type partitionsBalance struct {
	partitionSelection
	moveFlags
}

func (b *partitionsBalance) run(ctx context.Context, s *session, args []string) error {
	details, movable, err := s.pickPartitions(ctx, &b.partitionSelection, args)
	if err != nil {
		return err
	}
	c, err := s.placementCluster(ctx, details, movable)
	if err != nil {
		return err
	}
	return b.carryOut(ctx, s, plannedMoves(placement.Balance(*c)), details)
}

// moveFlags holds the flags that control how a reassignment plan is executed.
type moveFlags struct {
	confirm        *cmdline.Confirmation
	dryRun, noWait bool
	throttle       human.Size
}

func (r *moveFlags) addPlanFlags(env *cmdline.Env, cmd *cobra.Command) {
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "show what would move, and move nothing")
	cmd.Flags().BoolVar(&r.noWait, "no-wait", false, "do not wait until the move is complete")
	cmd.Flags().Var(&r.throttle, "throttle", "maximum bytes per second that each broker copies, such as 50MB")
	cmdline.OnlyIf(cmd, func([]string) bool { return r.throttle > 0 }, "with a rate of 0", "throttle")
	r.confirm = cmdline.NewConfirmation(env, cmd)
}

func (r *moveFlags) carryOut(ctx context.Context, s *session, planned []PlannedMove, details kadm.TopicDetails) error {
	plan := ReassignmentPlan{Version: 1, Partitions: []PlannedMove{}}
	logs := s.readReplicaLogs(ctx)
	copies, bytes := 0, int64(0)
	for _, p := range planned {
		if err := logs.check(&p); err != nil {
			return err
		}
		if p.Status, p.logDirMoves = "would move", logs.movesFor(&p); !p.reassigns() && len(p.logDirMoves) == 0 {
			continue
		}
		if log, known := logs.current[replicaKey{p.Topic, p.Partition, details[p.Topic].Partitions[p.Partition].Leader}]; known {
			p.CopyBytes = new(log.Size * int64(p.Copies()))
			bytes += *p.CopyBytes
		}
		copies += p.Copies()
		plan.Partitions = append(plan.Partitions, p)
	}
	if len(plan.Partitions) == 0 || r.dryRun {
		return s.writePlan(plan)
	}
	question := fmt.Sprintf("Move %s of %s (%s)?", human.Count(copies, "replica"), human.Count(len(plan.Partitions), "partition"), human.Bytes(bytes))
	if s.env.ErrIsTerminal() && !s.out.JSON() && s.env.InIsTerminal() { // Show the plan before the confirmation prompt.
		if err := s.writePlan(plan); err != nil {
			return err
		}
	}
	if err := r.confirm.Ask(ctx, "%s", question); err != nil {
		return err
	}
	failed, err := r.moveThrottled(ctx, s, &plan)
	if err != nil {
		return err
	}
	return s.finish(s.writePlan(plan), failed)
}

// moveThrottled runs move under the requested throttle. The throttle also applies to moves that are already in
// progress.
func (r *moveFlags) moveThrottled(ctx context.Context, s *session, plan *ReassignmentPlan) (failures, error) {
	if r.throttle == 0 {
		return r.move(ctx, s, plan)
	}
	moves, err := s.readMoves(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range plan.Partitions {
		moves = append(moves, Reassignment{Topic: p.Topic, Partition: p.Partition, Replicas: slices.Concat(p.Previous, p.added()), Adding: p.added()})
		moves = append(moves, p.logDirMoves...)
	}
	var failed failures
	if err = s.setThrottles(ctx, moves, r.throttle); err == nil {
		failed, err = r.move(ctx, s, plan)
	}
	if err != nil || r.noWait {
		s.env.Notef("the throttle stays: when the move is complete, remove it with 'moldau partitions throttle off'")
		return failed, err
	}
	failed.add(s.removeThrottles(ctx, moves), "remove the throttles")
	return failed, nil
}

// startMoves starts the moves of the plan, and returns the partitions whose move has started.
func (s *session) startMoves(ctx context.Context, plan *ReassignmentPlan) (moving map[replicaKey]bool, failed failures, err error) {
	var req kadm.AlterPartitionAssignmentsReq
	for _, p := range plan.Partitions {
		if p.reassigns() {
			s.preferLogDirs(ctx, &p)
			req.Assign(p.Topic, p.Partition, p.Replicas)
		}
	}
	responses, err := s.admin.AlterPartitionAssignments(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	moving = map[replicaKey]bool{}
	for i := range plan.Partitions {
		p := &plan.Partitions[i]
		if got := responses[p.Topic][p.Partition]; got.Err != nil {
			p.fail(cmdline.KafkaError(got.Err, got.ErrMessage), &failed)
			continue
		}
		p.Status, moving[replicaKey{topic: p.Topic, partition: p.Partition}] = "moving", true
		if err := s.startLogDirMoves(ctx, p); err != nil {
			p.fail(err, &failed)
		}
	}
	return moving, failed, nil
}

// move starts the moves. Unless req.NoWait is set, it waits for them and then elects the preferred leaders.
func (r *moveFlags) move(ctx context.Context, s *session, plan *ReassignmentPlan) (failures, error) {
	moving, failed, err := s.startMoves(ctx, plan)
	if err != nil || r.noWait {
		return failed, err
	}
	read := s.readReassignments // This is cheaper than readMoves, which also describes all log directories.
	if slices.ContainsFunc(plan.Partitions, func(p PlannedMove) bool { return len(p.logDirMoves) > 0 }) {
		read = s.readMoves
	}
	if err := s.awaitMoved(ctx, moving, read); err != nil {
		return nil, err
	}
	lead, logs := kadm.TopicsSet{}, s.readReplicaLogs(ctx)
	for i := range plan.Partitions {
		p := &plan.Partitions[i]
		switch left := logs.movesFor(p); {
		case p.Status == StatusFailed:
		case len(left) > 0:
			p.fail(fmt.Errorf("the replica is not in %s: the log of broker %d has the reason", left[0].LogDir.To, left[0].LogDir.Broker), &failed)
		default:
			if p.Status = "moved"; p.reassigns() {
				lead.Add(p.Topic, p.Partition)
			}
		}
	}
	if len(lead) == 0 {
		return failed, nil
	}
	// A reassignment keeps the old leader if that broker still has a replica, so elect the preferred leader explicitly.
	errs, err := s.electLeaders(ctx, kadm.ElectPreferredReplica, lead)
	for at, err := range errs {
		failed.add(err, "elect the leader of %s-%d", at.topic, at.partition)
	}
	return failed, err
}

// awaitMoved waits until none of the given partitions is moving.
func (s *session) awaitMoved(ctx context.Context, moving map[replicaKey]bool, read func(context.Context) ([]Reassignment, error)) error {
	progress := s.env.NewProgress()
	defer progress.Done()
	for {
		all, err := read(ctx)
		if err == nil {
			all = slices.DeleteFunc(all, func(r Reassignment) bool { return !moving[replicaKey{topic: r.Topic, partition: r.Partition}] })
			if len(all) == 0 {
				return nil
			}
			if s.env.ErrIsTerminal() {
				s.addSizes(ctx, all)
				copied, size, left := int64(0), int64(0), map[replicaKey]bool{}
				for _, r := range all {
					left[replicaKey{topic: r.Topic, partition: r.Partition}] = true
					copied, size = copied+max(0, orUnknown(r.CopiedBytes)), size+max(0, orUnknown(r.SizeBytes))
				}
				progress.Update("%d of %s moved, %s of %s still to copy", len(moving)-len(left), human.Count(len(moving), "partition"), human.Bytes(size-copied), human.Bytes(size))
			}
			err = pause.For(ctx, 2*pollInterval)
		}
		if err != nil {
			progress.Done()
			s.env.Notef("the cluster continues to move %s: 'moldau partitions status' shows the progress, 'moldau partitions cancel' stops it", human.Count(len(moving), "partition"))
			return err
		}
	}
}

func (s *session) writePlan(plan ReassignmentPlan) error {
	return s.out.Write(plan, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", "FROM", "TO", ">COPY", "STATUS")
		for _, p := range plan.Partitions {
			table.Row(p.Topic, p.Partition, joinIDs(p.Previous), p.Destination(), knownSize(orUnknown(p.CopyBytes)), s.status(p.Status))
		}
		return table.Write()
	})
}
