package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// advanceShareGroups moves the start offsets of share groups to the ends of the partitions that they have completed.
//
// Apache Kafka reports the start offset from before a group's last acknowledgement, so the group would receive those
// records again. The lag (KIP-1226) does include that acknowledgement. The lag is read again after the ends, because a
// lag of zero says nothing about records that were written later.
//
// It returns the largest number of records that each group has completed beyond the start offset of a partition, by
// group and topic.
func (s *source) advanceShareGroups(
	ctx context.Context, groups map[string]*client.Group, progress map[string]client.Progress,
) (completed map[string]map[string]int64) {
	var sharing []*client.Group
	topics := map[string]bool{}
	for name, g := range groups {
		if g.Type == client.ShareGroup {
			sharing = append(sharing, g)
			for topic := range progress[name].Offsets {
				topics[topic] = true
			}
		}
	}
	if len(topics) == 0 {
		return nil
	}
	completed = map[string]map[string]int64{}
	// A partition whose end is unknown keeps its start offset, which loses no record.
	ends, _ := kadm.NewClient(s.client).ListEndOffsets(ctx, slices.Collect(maps.Keys(topics))...)
	for name, p := range client.FetchProgress(ctx, s.client, sharing...) {
		completed[name] = map[string]int64{}
		p.Offsets.Each(func(o kadm.OffsetResponse) {
			end, _ := ends.Lookup(o.Topic, o.Partition)
			if lag, ok := p.Lag(o.Topic, o.Partition, end.Offset); ok && lag == 0 && end.Err == nil {
				o.At = max(o.At, end.Offset)
				p.Offsets[o.Topic][o.Partition] = o
			} else if ok && end.Err == nil {
				completed[name][o.Topic] = max(completed[name][o.Topic], end.Offset-o.At-lag)
			}
		})
		progress[name] = p
	}
	return completed
}

// shareGroup holds what decides whether the settings of one of the source's share groups are copied.
type shareGroup struct {
	// isCopy is true if all the group's offsets in the source are copies that another mirror has made.
	isCopy bool
	// isOwnedHere is true if the group may belong to this cluster, so that it keeps its settings. It starts as true.
	isOwnedHere bool
	// hasFailed is true if the last import of its offsets has failed, or has found a conflict.
	hasFailed bool
	// hasSettings is true if the group's settings have been read once.
	hasSettings bool
	// existsHere is true if the group was found to have offsets in this cluster.
	existsHere bool
}

// trackShareGroups updates r.shareGroups with the groups of the round.
func (r *round) trackShareGroups() {
	next := map[string]*shareGroup{}
	for _, g := range r.groups {
		if g.Type != client.ShareGroup {
			continue
		}
		h := cmp.Or(r.shareGroups[g.Group.Group], &shareGroup{isOwnedHere: true})
		isUsed := func(o kadm.Offset) bool {
			isMirrored := r.ends[kafka.TopicPartition{Topic: o.Topic}] != nil
			return isMirrored && !g.copies.Lookup(o.Topic, o.Partition)
		}
		h.isCopy = len(g.copies) > 0 && !slices.ContainsFunc(g.offsets, isUsed)
		next[g.Group.Group] = h
	}
	r.shareGroups = next
}

// maxRedelivered is the number of completed records per partition that a share group may receive again after a
// promotion without a warning. It is above Kafka's default maximum for share.partition.max.record.locks.
const maxRedelivered = 5000

// checkRedelivery reports a problem if a back-off keeps a share group's start offset far behind its progress, because
// only the start offset is copied.
func (r *round) checkRedelivery(g *sourceGroup) {
	for _, topic := range sorts.SortedKeys(g.completed) {
		if g.completed[topic] > maxRedelivered && r.ends[kafka.TopicPartition{Topic: topic}] != nil {
			r.problems = append(r.problems, problem{mirrortag.Problem{
				Group: g.Group.Group,
				Message: fmt.Sprintf("the share group %s would receive more than %d finished records of %s again, "+
					"because an older record is unfinished", g.Group.Group, maxRedelivered, topic),
				Hint: "before a promotion, let the group finish its retries in the source; " +
					"moldau.share.retry.backoff.ms=0 ends their back-off",
			}, concernsConsumers})
		}
	}
}

// copyNewShareConfigs copies the settings of the share groups that have neither offsets nor settings in this cluster,
// unless the source has only a copy of the group. It returns the names of these groups.
func (r *round) copyNewShareConfigs(ctx context.Context) (isNew map[string]bool) {
	isNew = map[string]bool{}
	findLocal := sync.OnceValues(func() (map[string]string, error) { return r.service.findLocalQueues(ctx, r.name) })
	r.copyShareConfigs(ctx, func(name string, h *shareGroup) bool {
		if h.hasSettings || h.isCopy || h.existsHere || len(r.service.image().GroupConfig(name)) > 0 {
			return false
		}
		local, err := findLocal()
		_, h.existsHere = local[name]
		if h.existsHere || err != nil {
			return false
		}
		isNew[name] = true
		h.isOwnedHere = false // This cluster has nothing of the group.
		return true
	})
	return isNew
}

// copyShareConfigs copies the settings of the selected share groups that consume mirrored topics. Without them, a group
// would lose its dead-letter queue and its isolation level.
func (r *round) copyShareConfigs(ctx context.Context, selects func(name string, h *shareGroup) bool) {
	topics := map[string][]string{}
	for _, g := range r.groups {
		name := g.Group.Group
		if h := r.shareGroups[name]; h == nil || h.hasFailed {
			continue
		}
		for _, o := range g.offsets {
			if r.ends[kafka.TopicPartition{Topic: o.Topic}] != nil {
				topics[name] = slices.Compact(append(topics[name], o.Topic))
			}
		}
	}
	maps.DeleteFunc(topics, func(name string, _ []string) bool { return !selects(name, r.shareGroups[name]) })
	if len(topics) == 0 {
		return
	}
	names, image := sorts.SortedKeys(topics), r.service.image()
	described, requestErr := r.source.readConfigs(ctx, kmsg.ConfigResourceTypeGroupConfig, names)
	localTopics := sync.OnceValues(func() (map[string]string, error) { return r.service.findLocalQueues(ctx, r.name) })
	for _, name := range names {
		resource, local := described[name], image.GroupConfig(name)
		wanted := translateShareConfigs(local, resource.Configs)
		err := cmp.Or(requestErr, sourceError(resource.ErrorCode))
		if r.shareGroups[name].isOwnedHere {
			if err == nil && r.isFull {
				r.checkKeptSettings(name, local, wanted)
			}
			continue
		}
		if wanted[config.DeadLetterTopicKey] != "" && wanted[config.DeadLetterAuthorKey] == "" &&
			r.service.opts.Config.Broker.HasAuthorizer {
			wanted[config.DeadLetterAuthorKey] = mirrorAuthor(local, wanted, topics[name]).String()
		}
		if r.isFull {
			r.checkDeadLetterTopic(name, wanted[config.DeadLetterTopicKey])
		}
		if err == nil && !maps.Equal(wanted, local) {
			var found map[string]string
			found, err = localTopics()
			if found[name] != "" {
				err = kafka.Errorf(kerr.PolicyViolation, "the group also consumes the local topic %s; exclude it "+
					"from the mirror, or give it the same settings as in the source", found[name])
			} else if err == nil {
				r.logger.Info("Copying the settings of a share group", "group", name, "old", local, "new", wanted)
				err = r.service.commitAll(ctx, metadata.MirrorChange{Mirror: r.name, Group: name, GroupConfigs: wanted})
			}
		}
		r.shareGroups[name].hasSettings = err == nil
		if err != nil && r.isFull {
			r.fullProblems = append(r.fullProblems, problem{mirrortag.Problem{
				Group: name, Hint: hintIfDenied(err, "DESCRIBE_CONFIGS on the group"),
				Message: fmt.Sprintf("the settings of the share group %s are not copied: %s", name, messageOf(err)),
			}, effectOf(err)})
		}
	}
}

// checkKeptSettings reports a problem if a share group keeps settings that differ from the source's. The mirror cannot
// tell on which side they were changed.
func (r *round) checkKeptSettings(group string, local, source map[string]string) {
	if !maps.Equal(withoutAuthor(local), withoutAuthor(source)) {
		r.fullProblems = append(r.fullProblems, problem{mirrortag.Problem{
			Group: group,
			Message: fmt.Sprintf("the share group %s may run in this cluster, so it keeps its settings, which differ "+
				"from the source's", group),
			Hint: "if the group runs only in this cluster, delete it in the source or use --exclude-group; " +
				"otherwise give it the same settings in both clusters",
		}, harmless})
	}
}

// withoutAuthor returns a copy of a group's settings without the dead-letter author.
func withoutAuthor(settings map[string]string) map[string]string {
	unsigned := maps.Clone(settings)
	delete(unsigned, config.DeadLetterAuthorKey)
	return unsigned
}

// translateShareConfigs returns the settings that a group has in the source. If they have no author, the local author
// stays, unless a setting changes that it has not approved.
func translateShareConfigs(
	local map[string]string, source []kmsg.DescribeConfigsResponseResourceConfig,
) map[string]string {
	wanted := map[string]string{}
	for _, c := range source {
		if c.Source == kmsg.ConfigSourceGroupConfig && c.Value != nil {
			wanted[c.Name] = *c.Value
		}
	}
	author := local[config.DeadLetterAuthorKey]
	if wanted[config.DeadLetterAuthorKey] == "" && author != "" && config.ParseAuthor(author).MirroredTopics() == nil {
		wanted[config.DeadLetterAuthorKey] = author
		if !maps.Equal(wanted, local) {
			delete(wanted, config.DeadLetterAuthorKey)
		}
	}
	return wanted
}

// mirrorAuthor returns the author of wanted settings that have none, for the topics that are being copied. While the
// settings stay the same, it keeps the topics that have been promoted.
func mirrorAuthor(local, wanted map[string]string, topics []string) config.Author {
	if maps.Equal(withoutAuthor(local), wanted) {
		topics = append(config.ParseAuthor(local[config.DeadLetterAuthorKey]).MirroredTopics(), topics...)
		sorts.Sort(topics)
	}
	return config.MirrorAuthor(slices.Compact(topics))
}

// checkDeadLetterTopic reports a problem if a share group would lose its dead-letter topic in a promotion.
func (r *round) checkDeadLetterTopic(group, topic string) {
	if r.topology.topics[topic] != nil && !r.selectsTopic(topic) && r.service.image().Topic(topic) == nil {
		r.fullProblems = append(r.fullProblems, problem{mirrortag.Problem{
			Group:   group,
			Message: fmt.Sprintf("the dead-letter topic %s of the share group %s is not copied", topic, group),
			Hint: "add it to --topic with 'moldau mirrors alter " + r.name + "', " +
				"or create it in this cluster with errors.deadletterqueue.group.enable=true",
		}, blocks})
	}
}
