package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newPartitionsScrub() *cobra.Command {
	return &cobra.Command{
		Use:   "scrub [TOPIC...]",
		Short: "Verify the stored records now, and repair the damaged ones",
		Long: `Make the brokers read all replicas of the given topics, or of all topics, and verify their
checksums and indexes. A damaged replica is repaired from another one. The brokers also do
this by themselves once a week.

Each broker reads at most moldau.scrub.bytes.per.second, and clients keep working. The scrub
continues if this command is interrupted. The command fails if damage remains.`,
		Example: `  moldau partitions scrub
  moldau partitions scrub orders`,
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(runPartitionsScrub),
	}
}

func runPartitionsScrub(ctx context.Context, s *session, topics []string) error {
	result, err := s.admin.Scrub(ctx, topics)
	if isFatal(err) {
		return err
	}
	writeErr := s.out.Write(result, func() error {
		s.env.Notef("Verified %s (%s)", human.Count(result.Replicas, "replica"), human.Bytes(result.Bytes))
		return s.writeDamage(slices.Concat(result.Repaired, result.Damaged))
	})
	if n := len(result.Damaged); n > 0 {
		err = cmp.Or(err, fmt.Errorf("%s could not be repaired", human.Count(n, "damaged file")))
	}
	return cmp.Or(writeErr, err)
}

func (t *commandGroup) newPartitionsDamaged() *cobra.Command {
	return &cobra.Command{
		Use:   "damaged",
		Short: "List the damaged replicas and the state of their repair",
		Long: `List the damage that the brokers have found and not repaired yet, with the affected offsets
and a hint. This command reads no records. 'moldau partitions scrub' looks for new damage.`,
		Example: `  moldau partitions damaged
  moldau partitions damaged -o json`,
		Args: cobra.NoArgs,
		RunE: t.run(runPartitionsDamaged),
	}
}

func runPartitionsDamaged(ctx context.Context, s *session, _ []string) error {
	damaged, err := s.admin.DamagedReplicas(ctx)
	if isFatal(err) {
		return err
	}
	return cmp.Or(s.out.Write(damaged, func() error { return s.writeDamage(damaged) }), err)
}

// writeDamage prints a table of damaged files, followed by a hint for each.
func (s *session) writeDamage(all []admin.DamagedReplica) error {
	if len(all) == 0 {
		s.env.Notef("No damage was found")
		return nil
	}
	table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">BROKER", "OFFSETS", "STATE", "FILE")
	for _, d := range all {
		table.Row(d.Topic, d.Partition, d.Broker, cmp.Or(d.OffsetsText(), "-"), string(d.State), d.File)
	}
	if err := table.Write(); err != nil {
		return err
	}
	for _, d := range all {
		s.env.Notef("%s-%d on broker %d: %s", d.Topic, d.Partition, d.Broker, d.Hint)
	}
	return nil
}
