package admin

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newTopicsOffsets() *cobra.Command {
	var offsets topicsOffsets
	cmd := &cobra.Command{
		Use:   "offsets NAME...",
		Short: "Show where partitions start and end, and the offset at a time",
		Long: `Show the first offset of each partition (START), the offset of its next record
(END), and the difference between them.

--at adds the offset and timestamp of the first record at or after a time, or the
end offset if there is no such record. --max-timestamp adds the record with the
largest timestamp.

A time is 2026-01-31T18:00:00Z, '2026-01-31 18:00', 2026-01-31, 18:00 or how long
ago: 10m, 2h30m, 7d.`,
		Example: `  moldau topics offsets orders
  moldau topics offsets orders --at 10m
  moldau topics offsets orders --at 2026-01-31T18:00:00Z --max-timestamp -o json`,
		Args:              cmdline.Args(1, cmdline.Many),
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(offsets.run),
	}
	cmd.Flags().StringVar(&offsets.at, "at", "", "also show the offset at this `time`")
	cmd.Flags().BoolVar(&offsets.maxTimestamp, "max-timestamp", false, "show the record with the largest timestamp")
	offsets.addFlags(cmd, "topics")
	return cmd
}

type topicsOffsets struct {
	selection
	at           string
	maxTimestamp bool
}

func (o *topicsOffsets) run(ctx context.Context, s *session, args []string) error {
	var at time.Time
	if o.at != "" {
		var err error
		if at, err = human.ParseInstant(o.at, s.env.Now()); err != nil {
			return cmdline.Usagef("--at: %w", err)
		}
	}
	rows, err := s.admin.ListOffsets(ctx, admin.ListOffsetsRequest{
		Selection:    o.of(args),
		At:           at,
		MaxTimestamp: o.maxTimestamp,
	})
	if isFatal(err) {
		return err
	}
	return cmp.Or(s.out.Write(rows, func() error { return o.table(s, rows).WriteUnlessEmpty() }), err)
}

func (o *topicsOffsets) table(s *session, rows []admin.PartitionOffsets) *cmdline.Table {
	columns := []string{"~TOPIC", ">PARTITION", ">START", ">END", ">OFFSETS"}
	if o.at != "" {
		columns = append(columns, ">AT", "TIMESTAMP")
	}
	if o.maxTimestamp {
		columns = append(columns, ">MAX", "MAX-TIMESTAMP")
	}
	table := cmdline.NewTable(s.env, columns...)
	for _, r := range rows {
		cells := []any{
			r.Topic, r.Partition, formatOptional(r.StartOffset), formatOptional(r.EndOffset),
			formatOptional(r.OffsetCount),
		}
		if o.at != "" {
			cells = append(cells, timestampCells(r.At)...)
		}
		if o.maxTimestamp {
			cells = append(cells, timestampCells(r.Max)...)
		}
		table.Row(cells...)
	}
	return table
}

func timestampCells(f *admin.TimestampOffset) []any {
	if f == nil {
		return []any{"", ""}
	}
	return []any{formatOptional(f.Offset), orEmpty(f.Timestamp)}
}
