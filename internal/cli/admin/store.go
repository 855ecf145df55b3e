package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// maxStoreErrors is the number of errors of topics or partitions that 'moldau store status' prints as text.
const maxStoreErrors = 10

func newStore(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Inspect and check the object store, and estimate the cost of topics",
		Long: `A cluster that runs with --store copies closed segments to an object store, and serves
them from there after they have left the brokers' disks.`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(t.newStoreStatus(), t.newStoreCheck(), t.newStoreCost())
	return cmd
}

func (t *commandGroup) newStoreStatus() *cobra.Command {
	return &cobra.Command{
		Use:   "status [TOPIC...]",
		Short: "Show the health of the store, and what is local, remote, lagging or damaged",
		Long: `Show whether each broker can use the store, the newest restore point, the known damage,
and the sizes of each tiered topic. With topics, it shows their partitions instead.

LOCAL is the size on the leader's disk, and REMOTE the size in the store. A record can be
in both. COPY-LAG is the size of the closed segments that are not uploaded yet, and
DELETE-LAG that of the remote segments that await deletion. Offsets below LOCAL-START are
only in the store, and offsets from REMOTE-END on are only on disk. The sizes of a topic
are unknown while one of its partitions has no leader, and the command then fails.

With diskless topics, a second table shows each broker's work for them since its start.
SAME-RACK is the part of the bytes whose producers have stated the broker's rack. A
topic's column DISKLESS is the size of its records in shared objects, for which the disk
has only references. Their offsets count as local.

This command reads no records. 'moldau store check' looks for new damage.`,
		Example: `  moldau store status
  moldau store status orders
  moldau store status -o json | jq '[.topics[].remoteBytes] | add'`,
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(runStoreStatus),
	}
}

func runStoreStatus(ctx context.Context, s *session, topics []string) error {
	status, err := s.admin.StoreStatus(ctx, topics)
	if isFatal(err) {
		return err
	}
	if status.URL == "" {
		return cmp.Or(err, client.WithHint(errors.New("the cluster has no object store"),
			"start its nodes with --store URL to enable tiered storage and backups"))
	}
	for _, name := range topics {
		isNamed := func(t storetag.TopicStatus) bool { return t.Topic == name }
		if !slices.ContainsFunc(status.Topics, isNamed) {
			s.env.Notef("moldau: the topic %s does not use tiered storage, or has no leader", name)
		}
	}
	return cmp.Or(s.out.Write(status, func() error { return s.writeStoreStatus(&status) }), err)
}

func (s *session) writeStoreStatus(status *admin.StoreStatus) error {
	tables := []*cmdline.Table{s.storeBrokersTable(status)}
	if status.UsesDiskless() {
		tables = append(tables, s.disklessBrokersTable(status.Brokers))
	}
	if len(status.Partitions) > 0 {
		tables = append(tables, s.tieredPartitionsTable(status.Partitions))
	} else if len(status.Topics) > 0 {
		tables = append(tables, s.tieredTopicsTable(status.Topics))
	}
	if len(status.Damaged) > 0 {
		tables = append(tables, s.remoteDamageTable(status.Damaged))
	}
	if err := s.storeFacts(status).Write(); err != nil {
		return err
	}
	for _, table := range tables {
		if err := s.writeSection(table); err != nil {
			return err
		}
	}
	s.writeNotes(storeNotes(status))
	return nil
}

func (s *session) storeFacts(status *admin.StoreStatus) *cmdline.Facts {
	facts := cmdline.NewFacts(s.env)
	facts.Add("Store", status.URL)
	switch point := status.Backups.Newest; {
	case point != nil:
		age := max(s.env.Now().Sub(point.Time), 0).Truncate(time.Second)
		facts.Add("Restore point", fmt.Sprintf("%s (%s ago)", point.ID, human.Duration(age)))
		var uncovered []string
		for _, t := range point.Uncovered {
			uncovered = append(uncovered, t.Topic)
		}
		if len(uncovered) > 0 {
			facts.Add("Not covered", s.env.Warn(abbreviateList(uncovered)))
		}
	case status.Backups.Error != "":
		facts.Add("Restore point", s.env.Warn("unknown"))
	default:
		facts.Add("Restore point", s.env.Warn("none"))
	}
	if c := status.DisklessCleanup(); c.Objects > 0 {
		facts.Add("Diskless", fmt.Sprintf("%s (%s)", human.Count(c.Objects, "object"), human.Bytes(c.Bytes)))
	}
	return facts
}

func (s *session) storeBrokersTable(status *admin.StoreStatus) *cmdline.Table {
	table := cmdline.NewTable(s.env, ">BROKER", "STATE", ">CACHE", ">CACHE-LIMIT")
	for _, b := range status.Brokers {
		state := s.env.Good("ok")
		switch {
		case b.URL == "":
			state = s.env.Bad("has no store")
		case b.Error != "":
			state = s.env.Bad("failing")
		case b.URL != status.URL:
			state = s.env.Warn("uses " + b.URL)
		case b.ReadOnly:
			state = s.env.Warn("read-only")
		}
		table.Row(b.Broker, state, human.Bytes(b.CacheBytes), human.Bytes(b.CacheLimitBytes))
	}
	return table
}

func (s *session) tieredTopicsTable(topics []storetag.TopicStatus) *cmdline.Table {
	diskless := slices.ContainsFunc(topics, func(t storetag.TopicStatus) bool { return admin.HasDiskless(t.Usage) })
	table := cmdline.NewTable(s.env, slices.Concat([]string{"~TOPIC", ">PARTITIONS"}, usageColumns(diskless))...)
	for _, t := range topics {
		table.Row(append([]any{t.Topic, t.Partitions}, s.usageCells(t.Usage, diskless, t.CopyDisabled, t.Error)...)...)
	}
	return table
}

func (s *session) tieredPartitionsTable(partitions []storetag.PartitionStatus) *cmdline.Table {
	diskless := slices.ContainsFunc(partitions,
		func(p storetag.PartitionStatus) bool { return admin.HasDiskless(p.Usage) })
	table := cmdline.NewTable(s.env,
		slices.Concat([]string{"~TOPIC", ">PARTITION", ">LOCAL-START", ">REMOTE-END"}, usageColumns(diskless))...)
	for _, p := range partitions {
		cells := []any{p.Topic, p.Partition, human.Number(p.LocalStartOffset), human.Number(p.RemoteEndOffset)}
		if p.UnknownPartitions > 0 {
			cells[2], cells[3] = "unknown", "unknown"
		}
		table.Row(append(cells, s.usageCells(p.Usage, diskless, p.CopyDisabled, p.Error)...)...)
	}
	return table
}

// usageColumns returns the headers of the cells from usageCells.
func usageColumns(withDiskless bool) []string {
	columns := []string{">LOCAL", ">REMOTE", ">COPY-LAG", ">DELETE-LAG", "STATE"}
	if withDiskless {
		return slices.Insert(columns, 1, ">DISKLESS")
	}
	return columns
}

func (s *session) usageCells(u storetag.Usage, withDiskless, copyDisabled bool, failure string) []any {
	state := s.env.Good("ok")
	if failure != "" {
		state = s.env.Bad("failing")
	} else if u.UnknownPartitions > 0 {
		state = s.env.Warn("unknown")
	} else if copyDisabled {
		state = s.env.Warn("uploads disabled")
	}
	if u.UnknownPartitions > 0 {
		return append(slices.Repeat([]any{"unknown"}, len(usageColumns(withDiskless))-1), state)
	}
	cells := []any{
		human.Bytes(u.LocalBytes), human.Bytes(u.RemoteBytes), human.Bytes(u.CopyLagBytes),
		human.Bytes(u.DeleteLagBytes), state,
	}
	switch {
	case !withDiskless:
		return cells
	case admin.HasDiskless(u):
		return slices.Insert(cells, 1, any(human.Bytes(u.DisklessBytes)))
	default:
		return slices.Insert(cells, 1, "-")
	}
}

func (s *session) remoteDamageTable(damaged []storetag.Damage) *cmdline.Table {
	table := cmdline.NewTable(s.env, "TOPIC", ">PARTITION", "OFFSETS", "DAMAGE")
	for _, d := range damaged {
		table.Row(d.Topic, d.Partition, fmt.Sprintf("%d-%d", d.StartOffset, d.EndOffset-1), d.Reason)
	}
	return table
}

// deleteOrphansHint names the command that deletes orphans.
const deleteOrphansHint = "'moldau store check --delete-orphans' deletes the orphans that are older than a day, or " +
	"than the cluster's restore"

// storeNotes returns the errors and the discarded segments in a status, and the orphans of the last check. The first
// broker runs the checks.
func storeNotes(status *admin.StoreStatus) []string {
	notes := append(storeErrors(status), disklessNotes(status)...)
	for _, t := range status.Topics {
		if t.DiscardedSegments > 0 {
			notes = append(notes, fmt.Sprintf("Topic %s: the store keeps %s that an unclean election has discarded, "+
				"possibly with values that compaction has erased: to remove them, copy the topic and delete "+
				"the original", t.Topic, human.Count(t.DiscardedSegments, "segment")))
		}
	}
	if len(status.Brokers) == 0 {
		return notes
	}
	c := status.Brokers[0].Check
	if c != nil && c.Error != "" {
		notes = append(notes, "The last check is incomplete, so more may be damaged: "+c.Error)
	}
	if c != nil && c.Orphans > c.DeletedOrphans {
		notes = append(notes, fmt.Sprintf("The last check has found %s: %s",
			human.Count(c.Orphans-c.DeletedOrphans, "orphan"), deleteOrphansHint))
	}
	return notes
}

// storeErrors returns the errors in a status, which include their hints. It omits the errors of topics if a broker
// cannot use the store at all.
func storeErrors(status *admin.StoreStatus) (notes []string) {
	for _, b := range status.Brokers {
		if b.Error != "" {
			notes = append(notes, fmt.Sprintf("Broker %d: %s", b.Broker, b.Error))
		}
	}
	if len(notes) > 0 {
		return notes
	}
	for _, t := range status.Topics {
		if t.Error != "" && len(notes) < maxStoreErrors {
			notes = append(notes, fmt.Sprintf("Topic %s: %s", t.Topic, t.Error))
		}
	}
	if status.Backups.Error != "" {
		notes = append(notes, "Cannot list the restore points: "+status.Backups.Error)
	}
	if f := status.Backups.LastFailure; f != nil {
		notes = append(notes, "The last backup has failed: "+f.Error)
	}
	return notes
}

func (t *commandGroup) newStoreCheck() *cobra.Command {
	var args storetag.CheckArgs
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Look for missing, corrupt and orphaned objects in the store",
		Long: `Make a broker list the store and compare it with the remote segments of all topics and
restore points, and with the references of diskless topics. The brokers also do this by
themselves once a day. An orphan is an object that no segment refers to. Only --verify
finds corrupt objects.

Clients keep working. The check continues if this command is interrupted. The exit code
is 1 if an object is damaged. It is 4 if the check has found no damage, but is incomplete.`,
		Example: `  moldau store check
  moldau store check --verify
  moldau store check --delete-orphans`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(func(ctx context.Context, s *session, _ []string) error { return runStoreCheck(ctx, s, args) }),
	}
	cmd.Flags().BoolVar(&args.Verify, "verify", false, "download the objects and verify their checksums")
	cmd.Flags().BoolVar(&args.DeleteOrphans, "delete-orphans", false,
		"delete the orphans that are older than a day or a restore")
	return cmd
}

func runStoreCheck(ctx context.Context, s *session, args storetag.CheckArgs) error {
	result, err := s.admin.CheckStore(ctx, args)
	if err != nil {
		return err
	}
	if err := s.out.Write(result, func() error { return s.writeStoreCheck(&result) }); err != nil {
		return err
	}
	return s.concludeStoreCheck(&result)
}

// concludeStoreCheck reports an incomplete check, and returns the error that determines the exit code.
func (s *session) concludeStoreCheck(c *admin.StoreCheck) error {
	if c.Verdict.Result == verdict.Unknown || c.Error != "" && c.Error != c.Verdict.Reason {
		s.env.Report(client.WithHint(fmt.Errorf("the check is incomplete: %s", cmp.Or(c.Error, c.Verdict.Reason)),
			"remove the cause, and run the check again"))
	}
	switch c.Verdict.Result {
	case verdict.Proven:
		return nil
	case verdict.Disproven:
		return client.WithHint(errors.New(c.Verdict.Reason),
			"restore the objects from a copy or an older version, and run 'moldau store check --verify'")
	default:
		return cmdline.ErrIncomplete
	}
}

func (s *session) writeStoreCheck(c *admin.StoreCheck) error {
	facts := cmdline.NewFacts(s.env)
	facts.Add("Objects", human.Number(int64(c.Objects)))
	facts.Add("Segments", human.Number(int64(c.Checked)))
	if c.DisklessObjects > 0 {
		facts.Add("Diskless", human.Count(c.DisklessObjects, "object"))
	}
	damaged, orphans := fmt.Sprint(len(c.Damaged)), fmt.Sprintf("%d (%s)", c.Orphans, human.Bytes(c.OrphanBytes))
	switch {
	case len(c.Damaged) > 0:
	case !c.Verdict.IsProven():
		damaged = s.env.Warn("unknown")
	case !c.Verify:
		damaged = "none missing; only --verify finds corrupt objects"
	}
	if !c.IsComplete() && c.Orphans == 0 {
		orphans = s.env.Warn("unknown")
	}
	facts.Add("Damaged", damaged)
	facts.Add("Orphans", orphans)
	if c.DeleteOrphans {
		facts.Add("Deleted", c.DeletedOrphans)
	}
	if err := facts.Write(); err != nil {
		return err
	}
	if len(c.OrphanKeys) > 0 {
		table := cmdline.NewTable(s.env, "ORPHAN")
		for _, key := range c.OrphanKeys {
			table.Row(key)
		}
		if err := s.writeSection(table); err != nil {
			return err
		}
	}
	if c.Orphans > c.DeletedOrphans {
		s.env.Notef(deleteOrphansHint)
	}
	if len(c.Damaged) == 0 {
		return nil
	}
	return s.writeSection(s.remoteDamageTable(c.Damaged))
}
