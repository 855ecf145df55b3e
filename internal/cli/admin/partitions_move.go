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

func (t *tool) newPartitionsMove() *cobra.Command {
	var move partitionsMove
	cmd := &cobra.Command{
		Use:   "move [TOPIC...]",
		Short: "Move partitions to other brokers, or give them more or fewer replicas",
		Long: `Move the replicas of topics, or of all, to other brokers, as few as possible and with the
racks kept apart: away from some (--from), only to some (--to), or more or fewer of them
(--replicas). A plan in the form of kafka-reassign-partitions says exactly which (--plan),
and by log_dirs on which disks; --dry-run -o json writes one.

It shows what moves and asks, and waits until all has arrived. Interrupted, it leaves the
cluster at work: 'moldau partitions cancel' stops that.`,
		Example: `  moldau partitions move --from 3                    # empty broker 3
  moldau partitions move orders --to 1,2,4 --throttle 50MB
  moldau partitions move orders --replicas 3
  moldau partitions move --from 3 --dry-run -o json >plan.json
  moldau partitions move --plan plan.json -y`,
		ValidArgsFunction: t.conn.CompleteTopics,
	}
	flags := cmd.Flags()
	flags.Int32SliceVar(&move.from, "from", nil, "take all replicas away from these `brokers`")
	flags.Int32SliceVar(&move.to, "to", nil, "have replicas only on these `brokers`")
	flags.IntVar(&move.replicas, "replicas", 0, "how many replicas each partition is to have")
	flags.StringVar(&move.file, "plan", "", "JSON `file` that says which replicas partitions are to have; - is standard input")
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
	relocation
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
		return cmdline.Usagef("--plan says all: leave out topics and other flags")
	case m.file == "" && len(m.from)+len(m.to)+m.replicas == 0:
		return cmdline.WithHint(cmdline.Usagef("where to? Want --from, --to, --replicas or --plan"), "'moldau partitions balance' finds a place by itself")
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
	return m.carryOut(ctx, s, plannedPlaces(changes), details)
}

// reassignmentPlan is the JSON of kafka-reassign-partitions, which leaves out what it does not
// know.
type reassignmentPlan struct {
	Version    int            `json:"version"`
	Partitions []plannedPlace `json:"partitions"`
}

// plannedPlace is a partition of a plan, in JSON.
type plannedPlace struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
	// LogDirs has one for each of Replicas, or none.
	LogDirs  []string `json:"log_dirs,omitempty"`
	Previous []int32  `json:"previousReplicas,omitempty"`
	// CopyBytes is how much has to be copied for it.
	CopyBytes *int64  `json:"copyBytes,omitempty"`
	Status    string  `json:"status,omitempty"`
	Error     *string `json:"error,omitempty"`

	logDirMoves []reassignment
}

func plannedPlaces(changes []placement.Change) (planned []plannedPlace) {
	for _, c := range changes {
		planned = append(planned, plannedPlace{Topic: c.Topic, Partition: c.ID, Replicas: c.To, Previous: c.From})
	}
	return planned
}

func (p *plannedPlace) reassigns() bool { return !slices.Equal(p.Previous, p.Replicas) }

func (p *plannedPlace) added() []int32 {
	c := placement.Change{From: p.Previous, To: p.Replicas}
	return c.Added()
}

// copies is how often the log is copied.
func (p *plannedPlace) copies() int {
	n := len(p.added())
	for _, m := range p.logDirMoves {
		if m.LogDir.From != "" && m.LogDir.From != m.LogDir.To {
			n++
		}
	}
	return n
}

// destination is the replicas, for people.
func (p *plannedPlace) destination() string {
	all := make([]string, len(p.Replicas))
	for i, broker := range p.Replicas {
		if all[i] = human.Number(broker); len(p.LogDirs) > 0 && p.LogDirs[i] != anyLogDir {
			all[i] = inLogDir(broker, p.LogDirs[i])
		}
	}
	return strings.Join(all, ",")
}

func (p *plannedPlace) fail(err error, failed *failures) {
	p.Status, p.Error = statusFailed, errorText(err)
	failed.add(err, "move %s-%d", p.Topic, p.Partition)
}

// readPlan reads which replicas a person wants.
func (s *session) readPlan(name string, c *placement.Cluster) ([]plannedPlace, error) {
	in := s.env.In
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return nil, cmdline.Usagef("--plan: %w", err)
		}
		defer func() { _ = file.Close() }() // It was only read.
		in = file
	}
	var plan reassignmentPlan
	if err := json.NewDecoder(io.LimitReader(in, maxPlanBytes)).Decode(&plan); err != nil {
		return nil, cmdline.Usagef(`--plan %s: want JSON such as {"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1,2,3]}]}: %w`, name, err)
	}
	var planned []plannedPlace
	for _, p := range plan.Partitions {
		i := slices.IndexFunc(c.Partitions, func(there placement.Partition) bool { return there.Topic == p.Topic && there.ID == p.Partition })
		if i < 0 {
			return nil, fmt.Errorf("--plan %s: there is no partition %s-%d", name, p.Topic, p.Partition)
		}
		if len(p.Replicas) == 0 {
			return nil, cmdline.Usagef("--plan %s: %s-%d has no replicas", name, p.Topic, p.Partition)
		}
		if len(p.LogDirs) > 0 && len(p.LogDirs) != len(p.Replicas) {
			return nil, cmdline.Usagef(`--plan %s: %s-%d wants as many log_dirs as replicas; "any" leaves one to the broker`, name, p.Topic, p.Partition)
		}
		planned = append(planned, plannedPlace{Topic: p.Topic, Partition: p.Partition, Replicas: p.Replicas, LogDirs: p.LogDirs, Previous: c.Partitions[i].Replicas})
	}
	return planned, nil
}

// maxPlanBytes is enough for a million partitions.
const maxPlanBytes = 256 << 20

func (t *tool) newPartitionsBalance() *cobra.Command {
	var balance partitionsBalance
	cmd := &cobra.Command{
		Use:   "balance [TOPIC...]",
		Short: "Spread replicas and leaders evenly over brokers and racks",
		Long: `Spread the replicas and the leaders of topics, or of all, evenly over the brokers that are
up, and keep the replicas of a partition in different racks. As few as possible move, so
that a new broker gets its share and nothing else changes. Partitions count, not their
sizes.

It shows what moves and asks, and waits until all has arrived.`,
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
	relocation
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
	return b.carryOut(ctx, s, plannedPlaces(placement.Balance(*c)), details)
}

// relocation shows a plan, asks, and has the cluster carry it out.
type relocation struct {
	confirm        *cmdline.Confirmation
	dryRun, noWait bool
	throttle       human.Size
}

func (r *relocation) addPlanFlags(env *cmdline.Env, cmd *cobra.Command) {
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "show what would move, and move nothing")
	cmd.Flags().BoolVar(&r.noWait, "no-wait", false, "do not wait until all has arrived")
	cmd.Flags().Var(&r.throttle, "throttle", "bytes a second that each broker copies at most, such as 50MB")
	cmdline.OnlyIf(cmd, func([]string) bool { return r.throttle > 0 }, "with a rate of 0", "throttle")
	r.confirm = cmdline.NewConfirmation(env, cmd)
}

func (r *relocation) carryOut(ctx context.Context, s *session, planned []plannedPlace, details kadm.TopicDetails) error {
	plan := reassignmentPlan{Version: 1, Partitions: []plannedPlace{}}
	logs := s.readReplicaLogs(ctx)
	copies, bytes := 0, int64(0)
	for _, p := range planned {
		if err := logs.check(&p); err != nil {
			return err
		}
		if p.Status, p.logDirMoves = "would move", logs.movesFor(&p); !p.reassigns() && len(p.logDirMoves) == 0 {
			continue
		}
		if log, known := logs.current[place{p.Topic, p.Partition, details[p.Topic].Partitions[p.Partition].Leader}]; known {
			p.CopyBytes = new(log.Size * int64(p.copies()))
			bytes += *p.CopyBytes
		}
		copies += p.copies()
		plan.Partitions = append(plan.Partitions, p)
	}
	if len(plan.Partitions) == 0 || r.dryRun {
		return s.writePlan(plan)
	}
	question := fmt.Sprintf("Move %s of %s (%s)?", human.Count(copies, "replica"), human.Count(len(plan.Partitions), "partition"), human.Bytes(bytes))
	if s.env.ErrIsTerminal() && !s.out.JSON() && s.env.InIsTerminal() { // Who is asked sees what about.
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

// moveThrottled is move under the throttle, which holds for what is on its way already, too.
func (r *relocation) moveThrottled(ctx context.Context, s *session, plan *reassignmentPlan) (failures, error) {
	if r.throttle == 0 {
		return r.move(ctx, s, plan)
	}
	moves, err := s.readMoves(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range plan.Partitions {
		moves = append(moves, reassignment{Topic: p.Topic, Partition: p.Partition, Replicas: slices.Concat(p.Previous, p.added()), Adding: p.added()})
		moves = append(moves, p.logDirMoves...)
	}
	var failed failures
	if err = s.setThrottles(ctx, moves, r.throttle); err == nil {
		failed, err = r.move(ctx, s, plan)
	}
	if err != nil || r.noWait {
		s.env.Notef("moldau: the throttle stays: when all has arrived, remove it with 'moldau partitions throttle off'")
		return failed, err
	}
	failed.add(s.removeThrottles(ctx, moves), "remove the throttles")
	return failed, nil
}

// startMoves has the cluster begin, and gives the partitions with which it has.
func (s *session) startMoves(ctx context.Context, plan *reassignmentPlan) (moving map[place]bool, failed failures, err error) {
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
	moving = map[place]bool{}
	for i := range plan.Partitions {
		p := &plan.Partitions[i]
		if got := responses[p.Topic][p.Partition]; got.Err != nil {
			p.fail(cmdline.KafkaError(got.Err, got.ErrMessage), &failed)
			continue
		}
		p.Status, moving[place{topic: p.Topic, partition: p.Partition}] = "moving", true
		if err := s.startLogDirMoves(ctx, p); err != nil {
			p.fail(err, &failed)
		}
	}
	return moving, failed, nil
}

// move has the cluster move replicas and leaders, and waits for them.
func (r *relocation) move(ctx context.Context, s *session, plan *reassignmentPlan) (failures, error) {
	moving, failed, err := s.startMoves(ctx, plan)
	if err != nil || r.noWait {
		return failed, err
	}
	read := s.readReassignments // Which is less to ask for.
	if slices.ContainsFunc(plan.Partitions, func(p plannedPlace) bool { return len(p.logDirMoves) > 0 }) {
		read = s.readMoves
	}
	if err := s.awaitMoved(ctx, moving, read); err != nil {
		return nil, err
	}
	lead, logs := kadm.TopicsSet{}, s.readReplicaLogs(ctx)
	for i := range plan.Partitions {
		p := &plan.Partitions[i]
		switch left := logs.movesFor(p); {
		case p.Status == statusFailed:
		case len(left) > 0:
			p.fail(fmt.Errorf("it has not arrived in %s: the log of broker %d tells why", left[0].LogDir.To, left[0].LogDir.Broker), &failed)
		default:
			if p.Status = "moved"; p.reassigns() {
				lead.Add(p.Topic, p.Partition)
			}
		}
	}
	if len(lead) == 0 {
		return failed, nil
	}
	// The leader stays where it was as long as it has a replica.
	errs, err := s.electLeaders(ctx, kadm.ElectPreferredReplica, lead)
	for at, err := range errs {
		failed.add(err, "elect the leader of %s-%d", at.topic, at.partition)
	}
	return failed, err
}

// awaitMoved waits until none of these partitions is on its way any more.
func (s *session) awaitMoved(ctx context.Context, moving map[place]bool, read func(context.Context) ([]reassignment, error)) error {
	progress := s.env.NewProgress()
	defer progress.Done()
	for {
		all, err := read(ctx)
		if err == nil {
			all = slices.DeleteFunc(all, func(r reassignment) bool { return !moving[place{topic: r.Topic, partition: r.Partition}] })
			if len(all) == 0 {
				return nil
			}
			if s.env.ErrIsTerminal() {
				s.addSizes(ctx, all)
				copied, size, left := int64(0), int64(0), map[place]bool{}
				for _, r := range all {
					left[place{topic: r.Topic, partition: r.Partition}] = true
					copied, size = copied+max(0, orUnknown(r.CopiedBytes)), size+max(0, orUnknown(r.SizeBytes))
				}
				progress.Update("%d of %s moved, %s of %s still to copy", len(moving)-len(left), human.Count(len(moving), "partition"), human.Bytes(size-copied), human.Bytes(size))
			}
			err = pause.For(ctx, 2*pollInterval)
		}
		if err != nil {
			progress.Done()
			s.env.Notef("moldau: the cluster goes on to move %s: 'moldau partitions status' shows how far it is, 'moldau partitions cancel' stops it", human.Count(len(moving), "partition"))
			return err
		}
	}
}

func (s *session) writePlan(plan reassignmentPlan) error {
	return s.out.Write(plan, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", "FROM", "TO", ">COPY", "STATUS")
		for _, p := range plan.Partitions {
			table.Row(p.Topic, p.Partition, ids(p.Previous), p.destination(), knownSize(orUnknown(p.CopyBytes)), s.status(p.Status))
		}
		return table.Write()
	})
}
