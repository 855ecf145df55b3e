package admin

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
)

// newShare has the verbs of groups, for share groups alone and in their words.
func newShare(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "share",
		Aliases: []string{"share-groups", "queues"},
		Short:   "Use topics as queues: consume from share groups, show and move them",
		Long: `Work with share groups (KIP-932), whose members take records from the same partitions
and acknowledge each one. Below the start offset of a partition every record is done with.

A new group gets only the records that come after its first member, unless 'moldau share
reset' has made it. 'moldau configs describe group NAME --all' shows its settings.`,
		Example: `  moldau share reset workers -t jobs --to-earliest -y
  moldau share consume workers jobs -n 10
  moldau share describe workers
  moldau share explain workers`,
	}
	t := newNoun(env, cmd)
	t.groupType = client.ShareGroup
	t.addGroupVerbs(cmd)
	examples := strings.NewReplacer("moldau groups", "moldau share", "billing", "workers", "orders:0,1", "jobs", "orders", "jobs", " --type classic", "")
	for _, verb := range cmd.Commands() {
		help := shareHelp[verb.Name()]
		verb.Short, verb.Long, verb.Example = help.short, help.short+".\n\n"+help.more, examples.Replace(verb.Example)
	}
	return cmd
}

var shareHelp = map[string]struct{ short, more string }{
	"list": {"List share groups with state, members and lag", "LAG counts the records that are neither accepted nor given up."},
	"describe": {"Show how far a share group is in each partition", `Below START every record is done with; it is "-" until a member has fetched.
LAG counts the records from there on that are neither accepted nor given up.`},
	"explain": {"Say why a share group lags: one sentence, its evidence, a hint", `It finds: nobody reads; locks run out; records are released again and again; a member
holds a record for long; an open transaction; too few members; retention is about to
overtake. It needs Describe on the group and Read on its topics, and Moldau's brokers.`},
	"members": {"Show the members of share groups and what they consume", "Several members may have the same partition."},
	"reset": {"Move the start offsets of a share group, or make it", `The group must have no members. All records from the new offset on are delivered as if
for the first time. The plan is shown first; at a terminal you are asked, elsewhere it
wants -y. A time is 2026-01-31T18:00:00Z, 2026-01-31, 18:00 or how long ago: 10m, 7d.`},
	"delete":         {"Delete share groups without members", "Consumers that come back start where the group's share.auto.offset.reset says."},
	"delete-offsets": {"Have a share group forget topics", "The group must have no members, and a topic is forgotten with all its partitions."},
}

// offsetNoun is what the group's place in a partition is called, and offsetColumn the same in a table.
func offsetNoun(g *group) string {
	if g.Type == client.ShareGroup {
		return "start offset"
	}
	return "committed offset"
}

func offsetColumn(g *group) string {
	return ">" + strings.ToUpper(strings.TrimSuffix(offsetNoun(g), " offset"))
}

// partitionErrors are by topic and partition; nil where all went well.
type partitionErrors map[string]map[int32]error

func (e partitionErrors) set(topic string, partition int32, err error) {
	if e[topic] == nil {
		e[topic] = map[int32]error{}
	}
	e[topic][partition] = err
}

// setOffsets moves a group by the request for its type.
func (s *session) setOffsets(ctx context.Context, g *group, offsets kadm.Offsets) (partitionErrors, error) {
	if g.Type == client.ShareGroup {
		errs, err := s.admin.AlterShareGroupOffsets(ctx, g.Group, offsets)
		return partitionErrors(errs), err
	}
	responses, err := s.admin.CommitOffsets(ctx, g.Group, offsets)
	if err != nil {
		return nil, err
	}
	errs := partitionErrors{}
	responses.Each(func(o kadm.OffsetResponse) { errs.set(o.Topic, o.Partition, o.Err) })
	return errs, onlyIf(coordinatorMoves, responses.Error())
}

// deleteOffsets has a group forget partitions by the request for its type.
func (s *session) deleteOffsets(ctx context.Context, g *group, set kadm.TopicsSet) (partitionErrors, error) {
	if g.Type != client.ShareGroup {
		errs, err := s.admin.DeleteOffsets(ctx, g.Group, set)
		return partitionErrors(errs), err
	}
	byTopic, err := s.admin.DeleteShareGroupOffsets(ctx, g.Group, set.Topics()...)
	errs := partitionErrors{}
	set.Each(func(topic string, partition int32) { errs.set(topic, partition, byTopic[topic]) })
	return errs, err
}
