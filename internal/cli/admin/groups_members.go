package admin

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
)

func (t *commandGroup) newGroupsMembers() *cobra.Command {
	var members groupsMembers
	cmd := &cobra.Command{
		Use:   "members NAME...",
		Short: "Show the members of groups and what they consume",
		Long: `Show the members of groups and their assignments. While the coordinator is moving
partitions, the target assignment follows. Members of a streams group also show tasks.`,
		Example: `  moldau groups members billing
  moldau groups members billing -o json | jq '.[].members[].host'`,
		Args:              cmdline.Args(1, cmdline.Many),
		ValidArgsFunction: t.conn.CompleteGroups,
		RunE:              t.run(members.run),
	}
	members.addFlags(cmd, "groups")
	return cmd
}

type groupsMembers struct{ selection }

func (m *groupsMembers) run(ctx context.Context, s *session, args []string) error {
	groups, err := s.admin.ListGroupMembers(ctx, s.groupSelection(&m.selection, args))
	if isFatal(err) {
		return err
	}
	return cmp.Or(s.out.Write(groups, func() error {
		table := cmdline.NewTable(s.env, "~GROUP", "~MEMBER", "~CLIENT", "HOST", ">PARTITIONS", "~ASSIGNMENT")
		for _, g := range groups {
			for i := range g.Members {
				m := &g.Members[i]
				table.Row(g.Group, m.Name(), m.ClientID, m.Host, partitionCount(m.Assigned), memberAssignmentText(m))
			}
		}
		return table.Write()
	}), err)
}

func partitionCount(a client.Assignment) (n int) {
	for _, partitions := range a {
		n += len(partitions)
	}
	return n
}

// memberAssignmentText formats the assignment of a member, such as "orders:0,1 payments:3; target orders:0".
func memberAssignmentText(m *client.Member) string {
	text := assignmentText(m.Assigned)
	if target := assignmentText(m.Target); m.Target != nil && target != text {
		text += "; target " + cmp.Or(target, "nothing")
	}
	if t := m.Tasks; t != nil {
		text += tasksText("active", t.Active) + tasksText("standby", t.Standby) + tasksText("warm-up", t.Warmup)
	}
	if m.Classic {
		text += "; classic protocol"
	}
	return strings.TrimPrefix(text, "; ")
}

func assignmentText(a client.Assignment) string {
	var topics []string
	for _, topic := range sorts.SortedKeys(a) {
		topics = append(topics, topic+":"+joinIDs(a[topic]))
	}
	return strings.Join(topics, " ")
}

// tasksText formats tasks in the notation of Kafka Streams, such as "; active 0_1 0_2".
func tasksText(role string, tasks client.Assignment) (text string) {
	for _, subtopology := range sorts.SortedKeys(tasks) {
		for _, p := range tasks[subtopology] {
			text = fmt.Sprintf("%s %s_%d", cmp.Or(text, "; "+role), subtopology, p)
		}
	}
	return text
}
