package admin

import (
	"context"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newTopicsOffsets() *cobra.Command {
	var offsets topicsOffsets
	cmd := &cobra.Command{
		Use:   "offsets NAME...",
		Short: "Show where partitions start and end, and the offset at a time",
		Long: `Show the first offset of each partition (START), the one that its next record
gets (END), and how many there are between.

--at adds the offset of the first record at or after a time, and that record's
timestamp; where there is none, the end. --max-timestamp adds the record with the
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
	cmd.Flags().StringVar(&offsets.at, "at", "", "a `time` of which to show the offset")
	cmd.Flags().BoolVar(&offsets.maxTimestamp, "max-timestamp", false, "show the record with the largest timestamp")
	offsets.addFlags(cmd, "topics")
	return cmd
}

type topicsOffsets struct {
	selection
	at           string
	maxTimestamp bool
}

// PartitionOffsets holds the offsets of a partition. At and Max are set only if they were requested. Other pointer
// fields are nil if the value is unknown.
type PartitionOffsets struct {
	Topic       string           `json:"topic"`
	Partition   int32            `json:"partition"`
	StartOffset *int64           `json:"startOffset"`
	EndOffset   *int64           `json:"endOffset"`
	Records     *int64           `json:"records"`
	At          *TimestampOffset `json:"at,omitempty"`
	Max         *TimestampOffset `json:"maxTimestamp,omitempty"`
	Error       *string          `json:"error,omitempty"`
}

// TimestampOffset is the result of looking up an offset by timestamp. If no record matches, Offset is the end of the
// log and Timestamp is nil.
type TimestampOffset struct {
	Offset    *int64  `json:"offset"`
	Timestamp *string `json:"timestamp"`
}

func (o *topicsOffsets) run(ctx context.Context, s *session, args []string) error {
	var at time.Time
	if o.at != "" {
		var err error
		if at, err = human.ParseInstant(o.at, s.env.Now()); err != nil {
			return cmdline.Usagef("--at: %w", err)
		}
	}
	names, failed, details, err := s.pickTopics(ctx, &o.selection, args)
	if err != nil {
		return err
	}
	details = filterTopics(details, names)
	logs := &partitionLogs{}
	var atTime, atMax kadm.ListedOffsets
	if len(names) > 0 {
		logs, err = s.readOffsets(ctx, names)
		if err == nil && o.at != "" {
			atTime, err = s.admin.ListOffsetsAfterMilli(ctx, at.UnixMilli(), names...)
			err = ignorePartial(err)
		}
		if err == nil && o.maxTimestamp {
			atMax, err = s.admin.ListMaxTimestampOffsets(ctx, names...)
			err = ignorePartial(err)
		}
		if err != nil {
			return err
		}
	}
	rows := []PartitionOffsets{}
	for _, d := range details.Sorted() {
		for _, p := range d.Partitions.Sorted() {
			row := PartitionOffsets{
				Topic: d.Topic, Partition: p.Partition, Records: knownOrNil(logs.records(d.Topic, p.Partition)),
				StartOffset: knownOrNil(listedOffset(logs.starts, d.Topic, p.Partition)), EndOffset: knownOrNil(listedOffset(logs.ends, d.Topic, p.Partition)),
				At: timestampOffset(atTime, d.Topic, p.Partition), Max: timestampOffset(atMax, d.Topic, p.Partition),
			}
			if l, ok := logs.ends.Lookup(d.Topic, p.Partition); ok && l.Err != nil {
				err := cmdline.KafkaError(l.Err, "")
				row.Error = errorText(err)
				failed.add(err, "offsets of %s-%d", d.Topic, p.Partition)
			}
			rows = append(rows, row)
		}
	}
	return s.finish(s.out.Write(rows, func() error { return o.table(s, rows).WriteDone() }), failed)
}

// readOffsets reads the start and end offsets of the topics' partitions.
func (s *session) readOffsets(ctx context.Context, names []string) (*partitionLogs, error) {
	starts, err := s.admin.ListStartOffsets(ctx, names...)
	if err := ignorePartial(err); err != nil {
		return nil, err
	}
	ends, err := s.admin.ListEndOffsets(ctx, names...)
	return &partitionLogs{starts: starts, ends: ends}, ignorePartial(err)
}

func timestampOffset(listed kadm.ListedOffsets, topic string, partition int32) *TimestampOffset {
	l, ok := listed.Lookup(topic, partition)
	if !ok || l.Err != nil {
		return nil
	}
	return &TimestampOffset{knownOrNil(l.Offset), textOrNil(human.Timestamp(l.Timestamp))}
}

func (o *topicsOffsets) table(s *session, rows []PartitionOffsets) *cmdline.Table {
	columns := []string{"~TOPIC", ">PARTITION", ">START", ">END", ">RECORDS"}
	if o.at != "" {
		columns = append(columns, ">AT", "TIMESTAMP")
	}
	if o.maxTimestamp {
		columns = append(columns, ">MAX", "MAX-TIMESTAMP")
	}
	table := cmdline.NewTable(s.env, columns...)
	for _, r := range rows {
		cells := []any{r.Topic, r.Partition, number(r.StartOffset), number(r.EndOffset), number(r.Records)}
		if o.at != "" {
			cells = append(cells, r.At.cells()...)
		}
		if o.maxTimestamp {
			cells = append(cells, r.Max.cells()...)
		}
		table.Row(cells...)
	}
	return table
}

func (f *TimestampOffset) cells() []any {
	if f == nil {
		return []any{"", ""}
	}
	return []any{number(f.Offset), orEmpty(f.Timestamp)}
}
