package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newTopicsDeleteRecords() *cobra.Command {
	var remove topicsDeleteRecords
	cmd := &cobra.Command{
		Use:   "delete-records NAME... (--before-offset N | --before TIME | --all)",
		Short: "Delete the oldest records of topics",
		Long: `Delete the oldest records of topics: up to an offset, up to a time, or all of them.
This advances the start offsets of the partitions, and cannot be undone.

At a terminal the command shows what would be lost and asks for confirmation.
Elsewhere it needs -y.

A time is 2026-01-31T18:00:00Z, '2026-01-31 18:00', 2026-01-31, 18:00 or how long
ago: 10m, 2h30m, 7d.`,
		Example: `  moldau topics delete-records orders --before 7d
  moldau topics delete-records orders -p 0,3-5 --before-offset 1000
  moldau topics delete-records orders --all --dry-run`,
		Args:              cmdline.Args(1, cmdline.Many),
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(remove.run),
	}
	flags := cmd.Flags()
	flags.Int64Var(&remove.offset, "before-offset", 0, "the first `offset` that is kept; -1 keeps none")
	flags.StringVar(&remove.time, "before", "", "the `time` from which records are kept")
	flags.BoolVar(&remove.all, "all", false, "delete all records")
	remove.partitions = cmdline.NewPartitions(t.env, cmd)
	flags.BoolVar(&remove.dryRun, "dry-run", false, "show what would be deleted, and delete nothing")
	cmdline.OneOf(cmd, "before-offset", "before", "all")
	remove.addFlags(cmd, "topics")
	remove.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type topicsDeleteRecords struct {
	selection
	confirm    *cmdline.Confirmation
	offset     int64
	time       string
	all        bool
	partitions *cmdline.Partitions
	dryRun     bool
}

func (d *topicsDeleteRecords) run(ctx context.Context, s *session, args []string) error {
	if d.offset < -1 {
		return cmdline.Usagef("--before-offset %d: want an offset, or -1 to keep no record", d.offset)
	}
	req := admin.DeleteRecordsRequest{Selection: d.of(args), Partitions: *d.partitions, BeforeOffset: d.offset}
	if d.all {
		req.BeforeOffset = admin.EndOffset
	}
	if d.time != "" {
		var err error
		if req.BeforeTime, err = human.ParseInstant(d.time, s.env.Now()); err != nil {
			return cmdline.Usagef("--before: %w", err)
		}
	}
	plan, err := s.admin.PlanDeleteRecords(ctx, req)
	if err != nil {
		return err
	}
	rows := plan.Items
	if !d.dryRun && len(rows) > 0 {
		total := int64(0)
		var names []string
		for _, r := range rows {
			total += r.OffsetCount
			names = append(names, r.Topic)
		}
		err := d.confirm.Ask(ctx, "Delete up to %s of %s?",
			human.Count(total, "record"), strings.Join(slices.Compact(names), ", "))
		if err != nil {
			return err
		}
		if err := s.admin.DeleteRecords(ctx, plan); isFatal(err) {
			return err
		}
	}
	return cmp.Or(s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">START", ">NEW-START", ">OFFSETS", "STATUS")
		for _, r := range rows {
			table.Row(r.Topic, r.Partition, r.Before, r.After, r.OffsetCount, s.paintStatus(r.Status))
		}
		return table.WriteUnlessEmpty()
	}), plan.Err())
}
