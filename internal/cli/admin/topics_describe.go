package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/cleanertag"
)

func (t *commandGroup) newTopicsDescribe() *cobra.Command {
	var describe topicsDescribe
	cmd := &cobra.Command{
		Use:     "describe NAME...",
		Aliases: []string{"desc", "show", "info"},
		Short:   "Show the partitions, leaders, replicas, offsets and configuration of topics",
		Long: `Show topics: each partition with its leader, replicas, offsets and size, and the
configurations that differ from Kafka's defaults, with where they are set.

For a compacted topic it shows the state of each leader's log cleaner. CLEAN is already
compacted. DIRTY is compacted when RATIO exceeds min.cleanable.dirty.ratio. WAITING
cannot be compacted yet. Brokers of Apache Kafka do not report this.`,
		Example: `  moldau topics describe orders
  moldau topics describe -r 'orders-.*'
  moldau topics describe orders -o json | jq '.[].partitions[].leader'`,
		Args:              cmdline.Args(1, cmdline.Many),
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(describe.run),
	}
	describe.addFlags(cmd, "topics")
	return cmd
}

type topicsDescribe struct{ selection }

// TopicDescription describes a topic with its partitions. Configs holds only the entries that override Kafka's
// defaults. Records and SizeBytes are nil if they are unknown.
type TopicDescription struct {
	Topic      string                 `json:"topic"`
	TopicID    string                 `json:"topicId"`
	Internal   bool                   `json:"internal"`
	Replicas   int                    `json:"replicas"`
	Records    *int64                 `json:"records"`
	SizeBytes  *int64                 `json:"sizeBytes"`
	Health     TopicHealth            `json:"health"`
	Partitions []PartitionDescription `json:"partitions"`
	Configs    []ConfigEntry          `json:"configs"`

	count int
}

// PartitionDescription describes a partition. Leader is -1 if there is no leader. The offsets and the size are nil if
// they are unknown.
type PartitionDescription struct {
	Partition       int32   `json:"partition"`
	Leader          int32   `json:"leader"`
	LeaderEpoch     int32   `json:"leaderEpoch"`
	Replicas        []int32 `json:"replicas"`
	ISR             []int32 `json:"isr"`
	OfflineReplicas []int32 `json:"offlineReplicas"`
	StartOffset     *int64  `json:"startOffset"`
	EndOffset       *int64  `json:"endOffset"`
	SizeBytes       *int64  `json:"sizeBytes"`
	// Cleaner is set only for compacted topics on Moldau brokers.
	Cleaner *cleanertag.Status `json:"cleaner,omitempty"`
}

// findTopics is like pickTopics, but avoids requesting the metadata of all topics if every name exists and is not a
// regular expression.
func (d *topicsDescribe) find(ctx context.Context, s *session, args []string) ([]string, failures, kadm.TopicDetails, error) {
	if !d.regex {
		if details, err := s.admin.ListTopicsWithInternal(ctx, args...); err == nil && details.Error() == nil && len(details) == len(args) {
			return details.Names(), nil, details, nil
		}
	}
	return s.pickTopics(ctx, &d.selection, args)
}

func (d *topicsDescribe) run(ctx context.Context, s *session, args []string) error {
	names, failed, details, err := d.find(ctx, s, args)
	if err != nil {
		return err
	}
	details = filterTopics(details, names)
	logs, err := s.readLogs(ctx, details)
	if err != nil {
		return err
	}
	resources := make([]ConfigResource, len(names))
	for i, name := range names {
		resources[i] = ConfigResource{kmsg.ConfigResourceTypeTopic, name}
	}
	configs, configFailures := map[ConfigResource][]ConfigEntry{}, map[ConfigResource]error{}
	if slices.ContainsFunc(names, func(name string) bool {
		return s.allowed(ctx, kmsg.ACLResourceTypeTopic, name, kmsg.ACLOperationDescribeConfigs)
	}) {
		if configs, configFailures, err = s.describeConfigs(ctx, nil, resources...); err != nil {
			return err
		}
	}
	topics := []TopicDescription{}
	for i, name := range names {
		failed.add(configFailures[resources[i]], "describe the configurations of topic %q", name)
		topics = append(topics, describeTopic(details[name], logs, configs[resources[i]]))
	}
	var all []ConfigEntry
	for _, topic := range topics {
		all = append(all, topic.Configs...)
	}
	defer s.noteIdle(all)
	return s.finish(s.out.Write(topics, func() error {
		for i, topic := range topics {
			if i > 0 {
				if err := s.env.Printf(""); err != nil {
					return err
				}
			}
			if err := s.writeTopic(topic); err != nil {
				return err
			}
		}
		return nil
	}), failed)
}

func describeTopic(d kadm.TopicDetail, logs *partitionLogs, configs []ConfigEntry) TopicDescription {
	topic := TopicDescription{
		Topic: d.Topic, TopicID: uuid(d.ID), Internal: d.IsInternal, Replicas: d.Partitions.NumReplicas(), Health: healthOf(d),
		Records: knownOrNil(sumPartitions(d, logs.records)), SizeBytes: knownOrNil(sumPartitions(d, logs.size)), count: len(d.Partitions), Configs: []ConfigEntry{},
	}
	for _, p := range d.Partitions.Sorted() {
		topic.Partitions = append(topic.Partitions, PartitionDescription{
			Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: nonNil(p.Replicas), ISR: nonNil(p.ISR), OfflineReplicas: nonNil(p.OfflineReplicas),
			StartOffset: knownOrNil(listedOffset(logs.starts, d.Topic, p.Partition)), EndOffset: knownOrNil(listedOffset(logs.ends, d.Topic, p.Partition)),
			SizeBytes: knownOrNil(logs.size(d.Topic, p.Partition)), Cleaner: logs.leaders[kafka.TopicPartition{Topic: d.Topic, Partition: p.Partition}].cleaner,
		})
	}
	for _, e := range configs {
		if e.overridesDefault(kmsg.ConfigResourceTypeTopic) {
			topic.Configs = append(topic.Configs, e)
		}
	}
	return topic
}

// nonNil returns an empty slice instead of nil, so that JSON has [] instead of null.
func nonNil[T any](items []T) []T {
	if items == nil {
		return []T{}
	}
	return items
}

func (s *session) writeTopic(t TopicDescription) error {
	facts := cmdline.NewFacts(s.env)
	facts.Add("Topic", s.env.Bold(t.Topic))
	facts.Add("Id", t.TopicID)
	if t.Internal {
		facts.Add("Internal", "yes")
	}
	facts.Add("Partitions", t.count)
	facts.Add("Replicas", t.Replicas)
	facts.Add("Records", known(orUnknown(t.Records)))
	facts.Add("Size", knownSize(orUnknown(t.SizeBytes)))
	facts.Add("Health", t.Health.paint(s.env))
	if err := facts.Write(); err != nil {
		return err
	}
	table := cmdline.NewTable(s.env, ">PARTITION", ">LEADER", ">EPOCH", "REPLICAS", "ISR", ">START", ">END", ">SIZE")
	for _, p := range t.Partitions {
		leader, isr := known(int64(p.Leader)), joinIDs(p.ISR)
		if p.Leader < 0 {
			leader = s.env.Bad("none")
		}
		if len(p.ISR) < len(p.Replicas) {
			isr = s.env.Warn(isr)
		}
		table.Row(p.Partition, leader, p.LeaderEpoch, joinIDs(p.Replicas), isr, number(p.StartOffset), number(p.EndOffset), knownSize(orUnknown(p.SizeBytes)))
	}
	if err := s.section(table); err != nil {
		return err
	}
	if err := s.writeCleaner(t.Partitions); err != nil || len(t.Configs) == 0 {
		return err
	}
	return s.section(s.configTable(t.Configs))
}

// writeCleaner prints the log cleaner's state for the partitions that report it.
func (s *session) writeCleaner(partitions []PartitionDescription) error {
	partitions = slices.DeleteFunc(slices.Clone(partitions), func(p PartitionDescription) bool { return p.Cleaner == nil })
	if len(partitions) == 0 {
		return nil
	}
	table := cmdline.NewTable(s.env, ">PARTITION", ">CLEANED-TO", ">CLEAN", ">DIRTY", ">WAITING", ">RATIO", "CLEANER")
	for _, p := range partitions {
		c := p.Cleaner
		state := strings.TrimSuffix(c.State+": "+c.Reason, ": ")
		if c.KeepsDeletes {
			state += s.env.Warn("; keeps tombstones until all replicas are in sync")
		}
		ratio := fmt.Sprintf("%.2f", float64(c.DirtyBytes)/float64(max(c.CleanBytes+c.DirtyBytes, 1)))
		table.Row(p.Partition, number(&c.FirstDirtyOffset), knownSize(c.CleanBytes), knownSize(c.DirtyBytes), knownSize(c.WaitingBytes), ratio, state)
	}
	return s.section(table)
}

// section prints an empty line and then the table.
func (s *session) section(table *cmdline.Table) error {
	if err := s.env.Printf(""); err != nil {
		return err
	}
	return table.Write()
}

// configTable returns a table of configuration entries.
func (s *session) configTable(entries []ConfigEntry) *cmdline.Table {
	table := cmdline.NewTable(s.env, "CONFIG", "~VALUE", "~DEFAULT", "SOURCE")
	for _, e := range entries {
		value := e.text()
		if e.IsSet() {
			value = s.env.Bold(value)
		}
		source := e.Source
		if e.ReadOnly {
			source = strings.TrimSpace(source + " (read-only)")
		}
		table.Row(e.Key, value, e.defaultText(), source)
	}
	return table
}
