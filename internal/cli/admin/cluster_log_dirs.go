package admin

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newClusterLogDirs() *cobra.Command {
	var show clusterLogDirs
	cmd := &cobra.Command{
		Use:     "log-dirs",
		Aliases: []string{"disks", "logdirs"},
		Short:   "Show the log directories of brokers with sizes and free space",
		Long: `Show the log directories of the brokers: how many partitions each holds and their
size, and how large the disk is and how much of it is free.

With --topic it shows the partitions of topics instead, each with its directory,
its size, and how far a replica is behind.`,
		Example: `  moldau cluster log-dirs
  moldau cluster log-dirs --broker 1,2
  moldau cluster log-dirs --topic orders`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(show.run),
	}
	cmd.Flags().Int32SliceVar(&show.brokers, "broker", nil, "only brokers with these comma-separated `ids`")
	cmd.Flags().StringSliceVarP(&show.topics, "topic", "t", nil,
		"show the partitions of these comma-separated `topics`")
	t.env.CompleteFlag(cmd, "broker", t.conn.CompleteBrokers)
	t.env.CompleteFlag(cmd, "topic", t.conn.CompleteTopics)
	return cmd
}

type clusterLogDirs struct {
	brokers []int32
	topics  []string
}

func (c *clusterLogDirs) run(ctx context.Context, s *session, _ []string) error {
	if len(c.topics) > 0 {
		return c.writePartitions(ctx, s)
	}
	dirs, err := s.admin.ListLogDirs(ctx, c.brokers)
	if isFatal(err) {
		return err
	}
	return cmp.Or(s.out.Write(dirs, func() error {
		table := cmdline.NewTable(s.env, ">BROKER", "~DIRECTORY", ">PARTITIONS", ">SIZE", ">TOTAL", ">FREE", "STATE")
		for _, d := range dirs {
			state := s.env.Good("ok")
			switch {
			case d.Error != nil:
				state = s.env.Bad("offline")
			case d.IsFull():
				state = s.env.Bad("full")
			case d.Cordoned:
				state = s.env.Warn("cordoned")
			}
			table.Row(d.Broker, d.Dir, d.Partitions, human.Bytes(d.SizeBytes), formatKnownSize(orUnknown(d.TotalBytes)),
				formatKnownSize(orUnknown(d.UsableBytes)), state)
		}
		return table.Write()
	}), err)
}

func (c *clusterLogDirs) writePartitions(ctx context.Context, s *session) error {
	rows, err := s.admin.ListReplicaLogs(ctx, admin.ListReplicaLogsRequest{Topics: c.topics, Brokers: c.brokers})
	if isFatal(err) {
		return err
	}
	return cmp.Or(s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">BROKER", ">SIZE", ">LAG", "~DIRECTORY")
		for _, r := range rows {
			dir := r.Dir
			if r.Future {
				dir += " (moving there)"
			}
			table.Row(r.Topic, r.Partition, r.Broker, human.Bytes(r.SizeBytes), r.OffsetLag, dir)
		}
		return table.Write()
	}), err)
}
