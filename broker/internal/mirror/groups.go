package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// This file keeps the local groups in their places when a failover or a failback changes the end of a log.

const (
	// maxKeptOffsets limits the offsets of one topic that the metadata holds while that topic is copied again.
	maxKeptOffsets = 100_000
	// consumerSilence is the time without a fetch after which a consumer counts as stopped.
	consumerSilence = 10 * time.Second
)

// GroupsArgs are the arguments of LocalGroups.
type GroupsArgs struct {
	MetadataOffset kafka.Offset `json:"metadataOffset"`
	// Topics names the topics whose consumers are wanted, and OffsetsOf those whose offsets are wanted.
	Topics    []string `json:"topics"`
	OffsetsOf []string `json:"offsetsOf,omitempty"`
	// QueuesOutside names the mirror for Groups.Queues, or is empty.
	QueuesOutside string `json:"queuesOutside,omitempty"`
}

// Groups describes the groups that one broker coordinates, by topic.
type Groups struct {
	// Consumers is as in mirrortag.Difference.
	Consumers map[string][]string               `json:"consumers"`
	Offsets   map[string][]metadata.KeptOffsets `json:"offsets"`
	// Queues holds, for each share group with offsets, one of its topics that does not belong to the mirror, or "".
	Queues map[string]string `json:"queues,omitempty"`
}

// LocalGroups describes the groups that this broker coordinates.
func (s *Service) LocalGroups(ctx context.Context, args GroupsArgs) (g Groups, err error) {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	image, err := s.imageAt(ctx, args.MetadataOffset)
	if err != nil {
		return g, err
	}
	g.Consumers, err = s.localConsumers(ctx, args.Topics)
	needsOffsets := len(args.OffsetsOf) > 0 || args.QueuesOutside != ""
	if err != nil || !needsOffsets {
		return g, err
	}
	all, err := s.opts.Groups.SaveOffsets(ctx)
	g.Offsets = map[string][]metadata.KeptOffsets{}
	g.Queues = map[string]string{}
	isWanted := selector(args.OffsetsOf)
	for _, saved := range all {
		byTopic := map[string][]metadata.KeptOffset{}
		var otherTopic string
		for _, o := range saved.Offsets {
			switch topic := image.TopicByID(o.TopicID); {
			case topic == nil:
			case args.QueuesOutside != "":
				if image.MirroredTopic(topic.Name).Mirror != args.QueuesOutside {
					otherTopic = topic.Name
				}
			case isWanted(topic.Name):
				byTopic[topic.Name] = append(byTopic[topic.Name],
					metadata.KeptOffset{Partition: o.Partition, Offset: o.Offset, Metadata: o.Metadata})
			}
		}
		if saved.IsShare && len(saved.Offsets) > 0 {
			g.Queues[saved.Group] = otherTopic
		}
		for name, offsets := range byTopic {
			g.Offsets[name] = append(g.Offsets[name],
				metadata.KeptOffsets{Group: saved.Group, IsShare: saved.IsShare, Offsets: offsets})
		}
	}
	return g, err
}

// localConsumers returns this broker's part of mirrortag.Difference.Consumers for each of the topics.
func (s *Service) localConsumers(ctx context.Context, topics []string) (map[string][]string, error) {
	if len(topics) == 0 {
		return nil, nil
	}
	consumers, err := s.opts.Groups.Subscribers(ctx, topics)
	if err != nil {
		return nil, err
	}
	// A consumer that assigns its partitions itself is not a member of a group.
	isWanted := selector(topics)
	for _, r := range s.opts.Replicas.Replicas() {
		if topic := r.TopicPartition().Topic; isWanted(topic) {
			for _, c := range r.ConsumersWithoutEpochs(consumerSilence) {
				name := fmt.Sprintf("client %q at %s", c.ID, strings.TrimPrefix(c.Host, "/"))
				consumers[topic] = append(consumers[topic], name)
			}
		}
	}
	return consumers, nil
}

// findConsumers sets the field Consumers of the differences. It also returns the offsets of the topics in offsetsOf.
func (s *Service) findConsumers(
	ctx context.Context, image *metadata.Image, differences []mirrortag.Difference, offsetsOf []string,
) (map[string][]metadata.KeptOffsets, error) {
	args := GroupsArgs{MetadataOffset: image.Offset(), OffsetsOf: offsetsOf}
	for _, d := range differences {
		if d.MovesConsumers() {
			args.Topics = append(args.Topics, d.Topic)
		}
	}
	consumers, offsets := map[string][]string{}, map[string][]metadata.KeptOffsets{}
	if len(args.Topics) > 0 {
		all, err := s.gatherGroups(ctx, image, args)
		if err != nil {
			return nil, err
		}
		for _, g := range all {
			for _, topic := range args.Topics {
				consumers[topic] = append(consumers[topic], g.Consumers[topic]...)
				offsets[topic] = append(offsets[topic], g.Offsets[topic]...)
			}
		}
	}
	for i := range differences {
		d := &differences[i]
		sorts.Sort(consumers[d.Topic])
		d.Consumers = limitList(slices.Compact(consumers[d.Topic]))
	}
	return offsets, nil
}

// findLocalQueues returns the share groups that have offsets in this cluster. The value is a topic that the group
// consumes and that does not belong to the mirror, or "".
func (s *Service) findLocalQueues(ctx context.Context, mirror string) (map[string]string, error) {
	image, found := s.image(), map[string]string{}
	all, err := s.gatherGroups(ctx, image, GroupsArgs{MetadataOffset: image.Offset(), QueuesOutside: mirror})
	if err != nil {
		return nil, err
	}
	for _, g := range all {
		maps.Copy(found, g.Queues)
	}
	return found, nil
}

// gatherGroups returns each broker's result of LocalGroups. It fails if some groups may be missing.
func (s *Service) gatherGroups(ctx context.Context, image *metadata.Image, args GroupsArgs) (all []Groups, _ error) {
	for _, r := range peer.CallEach(ctx, s.brokers, image.UnfencedBrokers(), LocalGroups, args, s.LocalGroups) {
		if errors.Is(r.Err, rpc.ErrUnsupported) {
			r.Err = fmt.Errorf("broker %d runs an earlier release; finish the upgrade", r.Broker)
		}
		if err := cmp.Or(r.Err, checkGroupCoordinators(image)); err != nil {
			return nil, unavailable(fmt.Errorf("cannot read the local groups: %w", err))
		}
		all = append(all, r.Result)
	}
	return all, nil
}

// prepareGroups moves the offsets of the local groups out of the records that frozen topics are about to discard. It
// returns the offsets that must outlast the deletion of a topic.
//
// It fails while such a topic has consumers. A running consumer keeps its position in memory, so it would commit
// that position again, or skip the records that get the discarded offsets.
func (s *Service) prepareGroups(
	ctx context.Context, image *metadata.Image, differences []mirrortag.Difference,
) (map[string][]metadata.KeptOffsets, error) {
	var recopied []string
	var limits []group.Limit
	for _, d := range differences {
		if d.Recopy != "" {
			recopied = append(recopied, d.Topic)
		}
		for id, p := range d.Partitions {
			if limit := max(p.OffsetLimit(), 0); limit < p.End {
				limits = append(limits, group.Limit{
					TopicID: image.Topic(d.Topic).ID, Partition: int32(id), Offset: kafka.Offset(limit),
					IsTruncated: true,
				})
			}
		}
	}
	kept, err := s.findConsumers(ctx, image, differences, recopied)
	if err != nil {
		return nil, err
	}
	for _, d := range differences {
		if len(d.Consumers) > 0 {
			return nil, unavailable(fmt.Errorf("the topic %s still has consumers; stop %s", d.Topic, d.Consumers[0]))
		} else if err := limitKeptOffsets(kept[d.Topic], &d); err != nil {
			return nil, err
		}
	}
	if len(limits) > 0 {
		if err := s.limitOffsets(ctx, image, limits); err != nil {
			return nil, unavailable(err)
		}
	}
	return kept, nil
}

func limitKeptOffsets(groups []metadata.KeptOffsets, d *mirrortag.Difference) error {
	n := 0
	for _, g := range groups {
		n += len(g.Offsets)
		for i := range g.Offsets {
			if o := &g.Offsets[i]; o.Partition >= 0 && int(o.Partition) < len(d.Partitions) {
				o.Offset = min(o.Offset, kafka.Offset(max(d.Partitions[o.Partition].OffsetLimit(), 0)))
			}
		}
	}
	if n > maxKeptOffsets {
		return kafka.Errorf(kerr.PolicyViolation, "The topic %s must be copied again, but its groups have more than "+
			"%d offsets to keep. Delete the groups that are no longer used.", d.Topic, maxKeptOffsets)
	}
	return nil
}

// restoreKeptOffsets stores the groups' offsets in the topics that have been deleted and created again.
func (m *mirror) restoreKeptOffsets(ctx context.Context) error {
	s, image := m.service, m.service.image()
	change, restored := metadata.MirrorChange{Mirror: m.name}, ImportArgs{IsRestore: true}
	for topic, state := range image.TopicsOfMirror(m.name) {
		if !state.State.IsReadOnly() {
			continue
		}
		kept := image.MirrorDetails(topic.Name).KeptOffsets
		for _, g := range kept {
			saved := group.Saved{Group: g.Group, IsShare: g.IsShare}
			for _, o := range g.Offsets {
				if topic.Partition(o.Partition) != nil {
					saved.Offsets = append(saved.Offsets, group.SavedOffset{
						TopicID: topic.ID, Partition: o.Partition, Offset: o.Offset, LeaderEpoch: kafka.NoLeaderEpoch,
						Metadata: o.Metadata,
					})
				}
			}
			restored.Groups = append(restored.Groups, saved)
		}
		if len(kept) > 0 {
			t := image.NewMirroredTopicChange(topic.Name, state.State)
			t.HasRestoredOffsets = true
			change.Topics = append(change.Topics, t)
		}
	}
	if len(change.Topics) == 0 {
		return nil
	}
	for name, err := range s.importGroups(ctx, restored) {
		if effectOf(err) == delays && !errors.Is(err, group.ErrUsedLocally) {
			return fmt.Errorf("cannot restore the offsets of the group %s: %w", name, err)
		}
		m.logger.Warn("A group has lost its offsets in a topic that was copied again", "group", name, "error", err,
			"hint", "set its offsets with 'moldau groups reset'")
	}
	return s.commitAll(ctx, change)
}

// LimitArgs are the arguments of LimitOffsets.
type LimitArgs struct {
	MetadataOffset kafka.Offset  `json:"metadataOffset"`
	Ends           []group.Limit `json:"ends"`
}

func (s *Service) limitOffsets(ctx context.Context, image *metadata.Image, ends []group.Limit) (err error) {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	for chunk := range slices.Chunk(ends, offsetsPerCall) {
		args := LimitArgs{image.Offset(), chunk}
		for _, r := range peer.CallEach(ctx, s.brokers, image.UnfencedBrokers(), LimitOffsets, args, s.LimitOffsets) {
			err = cmp.Or(err, r.Err)
		}
	}
	return cmp.Or(checkGroupCoordinators(image), err)
}

// checkGroupCoordinators returns an error if some groups have no coordinator, so that no broker would report them.
func checkGroupCoordinators(image *metadata.Image) error {
	if topic := image.Topic(kafka.ConsumerOffsetsTopic); topic != nil {
		for id, p := range topic.Partitions() {
			if p.Leader == kafka.NoNode {
				return fmt.Errorf("%s-%d has no leader", topic.Name, id)
			}
		}
	}
	return nil
}

// LimitOffsets moves the offsets of the groups that this broker coordinates back to the given ends.
func (s *Service) LimitOffsets(ctx context.Context, args LimitArgs) (struct{}, error) {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	if _, err := s.imageAt(ctx, args.MetadataOffset); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, s.opts.Groups.LimitMirrored(ctx, args.Ends)
}
