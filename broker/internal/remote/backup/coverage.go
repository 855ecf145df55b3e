package backup

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// isRebuilt reports whether a restored cluster creates its own version of a topic, instead of importing it.
func isRebuilt(topic string) bool {
	return kafka.IsCoordinatorTopic(topic) || topic == kafka.RemoteLogMetadataTopic
}

// coverage says which topics a restore point of one metadata image has.
type coverage struct {
	// tiered lists the topics whose records are in the store.
	tiered []*metadata.Topic
	// names lists the topics of tiered, and _schemas.
	names     []string
	uncovered []storetag.UncoveredTopic
}

func coverageOf(image *metadata.Image, settings *config.Broker) coverage {
	c := coverage{names: []string{}, uncovered: []storetag.UncoveredTopic{}}
	for t := range image.Topics() {
		switch tier := settings.ResolveTopic(image.TopicConfig(t.Name)).Tier; {
		case isRebuilt(t.Name):
		case t.Name == kafka.SchemasTopic:
			c.names = append(c.names, t.Name)
		case !tier.Enabled:
			c.uncovered = append(c.uncovered, storetag.UncoveredTopic{
				Topic: t.Name, Reason: "remote.storage.enable=false",
			})
		case tier.CopyDisabled:
			c.uncovered = append(c.uncovered, storetag.UncoveredTopic{
				Topic: t.Name, Reason: "remote.log.copy.disable=true",
			})
		default:
			c.tiered = append(c.tiered, t)
			c.names = append(c.names, t.Name)
		}
	}
	return c
}

// exclude marks the tiered topics that match as not covered.
func (c *coverage) exclude(reason string, matches func(*metadata.Topic) bool) {
	c.tiered = slices.DeleteFunc(c.tiered, func(t *metadata.Topic) bool {
		if !matches(t) {
			return false
		}
		c.names = slices.DeleteFunc(c.names, func(name string) bool { return name == t.Name })
		c.uncovered = append(c.uncovered, storetag.UncoveredTopic{Topic: t.Name, Reason: reason})
		return true
	})
}

// keepOnlyTopicsOf excludes the tiered topics that were not tiered at the start of the backup.
func (c *coverage) keepOnlyTopicsOf(start coverage) {
	existed := map[kafka.UUID]bool{}
	for _, t := range start.tiered {
		existed[t.ID] = true
	}
	c.exclude("added during the backup", func(t *metadata.Topic) bool { return !existed[t.ID] })
}

// leadership identifies one term of the leader of a partition.
type leadership struct {
	topicID kafka.UUID
	leader  kafka.NodeID
	epoch   kafka.LeaderEpoch
}

// leaders holds the leadership of a set of partitions.
type leaders map[kafka.TopicPartition]leadership

// leadersOf returns the leadership of the given topics, and of the topics with offsets, transactions and schemas.
func leadersOf(image *metadata.Image, topics []*metadata.Topic) leaders {
	names := []string{kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic, kafka.SchemasTopic}
	for _, t := range topics {
		names = append(names, t.Name)
	}
	all := leaders{}
	for _, name := range names {
		t := image.Topic(name)
		if t == nil {
			continue
		}
		for index, p := range t.Partitions() {
			all[kafka.TopicPartition{Topic: t.Name, Partition: index}] = leadership{t.ID, p.Leader, p.LeaderEpoch}
		}
	}
	return all
}

// checkAvailable returns an error unless all partitions have a leader.
func (l leaders) checkAvailable() error {
	var offline []kafka.TopicPartition
	for tp, current := range l {
		if current.leader == kafka.NoNode {
			offline = append(offline, tp)
		}
	}
	return partitionsError("these partitions have no leader", offline)
}

// checkUnchanged returns an error unless later has the same partitions in the same leader epochs.
func (l leaders) checkUnchanged(later leaders) error {
	all := maps.Clone(l)
	maps.Copy(all, later)
	maps.DeleteFunc(all, func(tp kafka.TopicPartition, _ leadership) bool { return l[tp] == later[tp] })
	return partitionsError("these partitions were created, deleted or given a new leader meanwhile",
		slices.Collect(maps.Keys(all)))
}

// partitionsError returns an error that names the partitions, or nil if there are none.
func partitionsError(problem string, tps []kafka.TopicPartition) error {
	if len(tps) == 0 {
		return nil
	}
	sorts.SortFunc(tps, kafka.TopicPartition.Compare)
	return fmt.Errorf("%s: %s", problem, abbreviate(tps))
}

// maxListed limits the number of topics or partitions in an error or a log line.
const maxListed = 20

// abbreviate formats the first maxListed items as a list.
func abbreviate[T any](items []T) string {
	var names []string
	for _, item := range items[:min(len(items), maxListed)] {
		names = append(names, fmt.Sprint(item))
	}
	text := strings.Join(names, ", ")
	if len(items) > maxListed {
		text += fmt.Sprintf(" and %d more", len(items)-maxListed)
	}
	return text
}

func uncoveredNames(p *storetag.RestorePoint) (names []string) {
	for _, t := range p.Uncovered {
		names = append(names, t.Topic)
	}
	return names
}
