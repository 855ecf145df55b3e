package admin

import (
	"context"
	"sync"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// Survey is `cluster status`, `topics list` and `groups list` in one look, for the console.
type Survey struct {
	Status ClusterStatus
	// Unwell is nil for a cluster that is well; else it says what is not, with a cmdline.Hint.
	Unwell error
	// Topics and Groups are sorted by name. GroupsErr says why groups are missing.
	Topics    []SurveyedTopic
	Groups    []SurveyedGroup
	GroupsErr error
}

// SurveyedTopic is a row of `topics list`.
type SurveyedTopic struct {
	TopicSummary
	// Written adds up the end offsets; -1 if one is not known.
	Written int64 `json:"-"`
}

// SurveyedGroup is a row of `groups list`.
type SurveyedGroup struct {
	GroupSummary
	// Topics are those that it reads.
	Topics map[string]Progress `json:"-"`
}

// Progress adds up over the partitions of a topic how far a group has come, and what is left.
type Progress struct{ Position, Lag int64 }

// TakeSurvey looks at all that env.Client may see of its cluster. Afterwards, env.SuggestIn adds -b with the given
// brokers to the commands that the survey's errors suggest.
func TakeSurvey(ctx context.Context, env *cmdline.Env, brokers string) (*Survey, error) {
	survey, cmd := new(Survey), &cobra.Command{Use: "survey"}
	t := newCommandGroup(env, cmd)
	cmd.RunE = t.run(survey.take)
	root := &cobra.Command{Use: "moldau", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(append(New(env), cmd)...)
	root.SetArgs([]string{"survey", "--brokers=" + brokers})
	return survey, root.ExecuteContext(ctx)
}

func (v *Survey) take(ctx context.Context, s *session, _ []string) error {
	var beside sync.WaitGroup
	defer beside.Wait()
	beside.Go(func() { v.GroupsErr = v.takeGroups(ctx, s) })
	o, err := s.readOverview(ctx)
	if err != nil {
		return err
	}
	v.Status = s.readStatus(ctx, o)
	v.Unwell = v.Status.Health.Err()
	read, err := s.readLogs(ctx, o.Topics)
	if err != nil {
		read = &partitionLogs{} // A cluster in trouble is the one that people look at.
	}
	end := func(topic string, partition int32) int64 { return listedOffset(read.ends, topic, partition) }
	for _, d := range o.Topics.Sorted() {
		v.Topics = append(v.Topics, SurveyedTopic{read.summary(d), sumPartitions(d, end)})
	}
	return nil
}

func (v *Survey) takeGroups(ctx context.Context, s *session) error {
	groups, _, err := s.pickGroups(ctx, &selection{regex: true}, []string{"(?s).*"})
	if err != nil {
		return err
	}
	partitions, _, err := s.groupPartitions(ctx, groups)
	for _, g := range groups {
		topics := map[string]Progress{}
		for _, r := range partitions[g.Group] {
			if p := topics[r.Topic]; r.Lag != nil {
				topics[r.Topic] = Progress{p.Position + *r.EndOffset - *r.Lag, p.Lag + *r.Lag}
			}
		}
		v.Groups = append(v.Groups, SurveyedGroup{summarizeGroup(g, partitions[g.Group]), topics})
	}
	return err
}
