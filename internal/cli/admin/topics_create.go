package admin

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newTopicsCreate() *cobra.Command {
	var create topicsCreate
	cmd := &cobra.Command{
		Use:     "create NAME...",
		Aliases: []string{"new"},
		Short:   "Create topics",
		Long:    "Create topics, and wait until they have leaders, so that the next command can use them.\n\nWithout --partitions or --replicas, the cluster's defaults apply\n(num.partitions, default.replication.factor).",
		Example: `  moldau topics create orders
  moldau topics create orders payments -p 12 -r 3 -c min.insync.replicas=2
  moldau topics create profiles -c cleanup.policy=compact --if-not-exists
  moldau topics create orders -p 100000 --dry-run`,
		Args: cmdline.Args(1, cmdline.Many),
		RunE: t.run(create.run),
	}
	cmd.Flags().Int32VarP(&create.partitions, "partitions", "p", -1, "`number` of partitions (default: the cluster's)")
	cmd.Flags().Int16VarP(&create.replicas, "replicas", "r", -1, "`number` of replicas of each partition (default: the cluster's)")
	cmd.Flags().StringArrayVarP(&create.configs, "config", "c", nil, "a configuration of the topics, as `key=value` (repeatable)")
	cmd.Flags().BoolVar(&create.ifNotExists, "if-not-exists", false, "leave an existing topic unchanged instead of failing")
	cmd.Flags().BoolVar(&create.dryRun, "dry-run", false, "validate the request, and create nothing")
	cmdline.HideDefault(cmd.Flags(), "partitions", "replicas")
	t.env.CompleteFlag(cmd, "config", t.completeTopicConfig)
	return cmd
}

type topicsCreate struct {
	partitions  int32
	replicas    int16
	configs     []string
	ifNotExists bool
	dryRun      bool
}

// ChangedTopic is the outcome of creating a topic or adding partitions to it.
type ChangedTopic struct {
	Topic      string  `json:"topic"`
	TopicID    *string `json:"topicId,omitempty"`
	Partitions *int32  `json:"partitions,omitempty"`
	Replicas   *int16  `json:"replicas,omitempty"`
	Status     string  `json:"status"`
	Error      *string `json:"error,omitempty"`
}

func (c *topicsCreate) run(ctx context.Context, s *session, args []string) error {
	configs, err := keyValues(c.configs)
	if err != nil {
		return err
	}
	create := s.admin.CreateTopics
	if c.dryRun {
		create = s.admin.ValidateCreateTopics
	}
	responses, err := create(ctx, c.partitions, c.replicas, configs, args...)
	if err != nil {
		return err
	}
	var failed failures
	var topics []ChangedTopic
	created := map[string]int{}
	for _, r := range inOrder(args, responses) {
		topic := ChangedTopic{Topic: r.Topic, Status: c.done()}
		switch {
		case r.Err == nil:
			created[r.Topic] = int(r.NumPartitions)
			topic.Partitions, topic.Replicas = &r.NumPartitions, &r.ReplicationFactor
			if !c.dryRun {
				topic.TopicID = textOrNil(uuid(r.ID))
			}
		case c.ifNotExists && errors.Is(r.Err, kerr.TopicAlreadyExists):
			topic.Status = "exists"
		default:
			err := addKeyHint(cmdline.KafkaError(r.Err, r.ErrMessage), r.ErrMessage, kmsg.ConfigResourceTypeTopic, slices.Sorted(maps.Keys(configs)))
			topic.Status, topic.Error = StatusFailed, errorText(err)
			failed.add(err, "create topic %q", r.Topic)
		}
		topics = append(topics, topic)
	}
	if !c.dryRun {
		if err := s.awaitLeaders(ctx, created); err != nil {
			return err
		}
	}
	if err := s.writeChanged(topics); err != nil || c.dryRun || len(configs) == 0 {
		return s.finish(err, failed)
	}
	s.warnOfIneffective(ctx, slices.Sorted(maps.Keys(configs)), slices.Sorted(maps.Keys(created)))
	return s.finish(nil, failed)
}

// warnOfIneffective warns about those configuration keys of new topics that the cluster accepts but ignores. It ignores
// errors, because a user who may create topics may not be allowed to describe their configuration.
func (s *session) warnOfIneffective(ctx context.Context, keys, topics []string) {
	if len(topics) == 0 {
		return
	}
	r := ConfigResource{kmsg.ConfigResourceTypeTopic, topics[0]} // All topics of one request have the same configuration.
	if described, _, err := s.describeConfigs(ctx, keys, r); err == nil {
		s.noteIdle(described[r])
	}
}

func (c *topicsCreate) done() string {
	if c.dryRun {
		return "would be created"
	}
	return "created"
}

// StatusFailed is the Status of an item for which the operation failed.
const StatusFailed = "failed"

// inOrder returns the responses in the order of names, without duplicates.
func inOrder[R any](args []string, responses map[string]R) []R {
	var ordered []R
	seen := map[string]bool{}
	for _, arg := range args {
		if r, ok := responses[arg]; ok && !seen[arg] {
			seen[arg] = true
			ordered = append(ordered, r)
		}
	}
	return ordered
}

// writeChanged prints the outcome of creating topics.
func (s *session) writeChanged(topics []ChangedTopic) error {
	return s.out.Write(topics, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITIONS", ">REPLICAS", "STATUS")
		for _, t := range topics {
			table.Row(t.Topic, number(t.Partitions), number(t.Replicas), s.status(t.Status))
		}
		return table.Write()
	})
}

func number[N int16 | int32 | int64](n *N) string {
	if n == nil || *n < 0 {
		return ""
	}
	return human.Number(*n)
}

// status colours the status of an item.
func (s *session) status(status string) string {
	switch {
	case status == StatusFailed:
		return s.env.Bad(status)
	case strings.HasPrefix(status, "would"):
		return s.env.Warn(status)
	default:
		return s.env.Good(status)
	}
}

func errorText(err error) *string {
	text := err.Error()
	return &text
}

// ParseConfigs parses key=value pairs, and returns them sorted by key. Each key may occur once.
func keyValues(pairs []string) (map[string]*string, error) {
	values := map[string]*string{}
	for _, pair := range pairs {
		key, value, ok := strings.Cut(pair, "=")
		key = strings.TrimSpace(key)
		if !ok || key == "" {
			return nil, cmdline.Usagef("%q: want key=value", pair)
		}
		if _, twice := values[key]; twice {
			return nil, cmdline.Usagef("%s is given twice", key)
		}
		values[key] = &value
	}
	return values, nil
}
