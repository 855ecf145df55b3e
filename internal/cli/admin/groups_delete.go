package admin

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newGroupsDelete() *cobra.Command {
	var remove groupsDelete
	cmd := &cobra.Command{
		Use:     "delete NAME...",
		Aliases: []string{"rm", "remove"},
		Short:   "Delete groups with their committed offsets",
		Long:    "Delete groups that have no members, with their committed offsets. A consumer that later\nuses the same group starts at the position that its auto.offset.reset selects.\n\nAt a terminal the command asks for confirmation. Elsewhere it needs -y.",
		Example: `  moldau groups delete billing
  moldau groups delete -r 'test-.*' --dry-run
  moldau groups delete -r 'test-.*' -y`,
		Args:              cmdline.Args(1, cmdline.Many),
		ValidArgsFunction: t.conn.CompleteGroups,
		RunE:              t.run(remove.run),
	}
	cmd.Flags().BoolVar(&remove.dryRun, "dry-run", false, "show what would be deleted, and delete nothing")
	remove.addFlags(cmd, "groups")
	remove.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type groupsDelete struct {
	selection
	confirm *cmdline.Confirmation
	dryRun  bool
}

// DeletedGroup is the planned or actual outcome of deleting a group.
type DeletedGroup struct {
	Group   string  `json:"group"`
	State   string  `json:"state"`
	Members int     `json:"members"`
	Status  string  `json:"status"`
	Error   *string `json:"error,omitempty"`
}

func (d *groupsDelete) run(ctx context.Context, s *session, args []string) error {
	groups, failed, err := s.pickGroups(ctx, &d.selection, args)
	if err != nil {
		return err
	}
	rows := []DeletedGroup{}
	var empty []string
	for _, g := range groups {
		row := DeletedGroup{Group: g.Group, State: g.State, Members: len(g.Members), Status: "would be deleted"}
		if len(g.Members) > 0 {
			err := s.busy(g)
			row.Status, row.Error = StatusFailed, errorText(err)
			failed.add(err, "delete group %q", g.Group)
		} else {
			empty = append(empty, g.Group)
		}
		rows = append(rows, row)
	}
	if !d.dryRun && len(empty) > 0 {
		subject := human.Count(len(empty), "group")
		if len(empty) == 1 {
			subject = "group " + empty[0]
		}
		if err := d.confirm.Ask(ctx, "Delete %s with all committed offsets?", subject); err != nil {
			return err
		}
		var responses kadm.DeleteGroupResponses
		err := s.retryCoordinator(ctx, func() error {
			var err error
			responses, err = s.admin.DeleteGroups(ctx, empty...)
			if ignorePartial(err) != nil {
				return err
			}
			return onlyIf(isCoordinatorError, responses.Error())
		})
		if err != nil {
			return err
		}
		for i := range rows {
			response, requested := responses[rows[i].Group]
			switch {
			case !requested:
			case response.Err != nil:
				err := cmdline.KafkaError(response.Err, response.ErrMessage)
				rows[i].Status, rows[i].Error = StatusFailed, errorText(err)
				failed.add(err, "delete group %q", rows[i].Group)
			default:
				rows[i].Status = "deleted"
			}
		}
	}
	return s.finish(s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~GROUP", "STATE", ">MEMBERS", "STATUS")
		for _, r := range rows {
			table.Row(r.Group, r.State, r.Members, s.status(r.Status))
		}
		return table.WriteDone()
	}), failed)
}
