package records

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
)

// commitTimeout bounds the commit and the farewell of a member that ends.
const commitTimeout = 3 * time.Second

// The values of group.protocol.
const (
	classicProtocol  = client.ClassicGroup
	consumerProtocol = client.ConsumerGroup
)

// consumeGroup reads as a member of the group.
func (s *session) consumeGroup(ctx context.Context) (err error) {
	opts := append(s.command.directOptions(s.want), s.groupOptions()...)
	if s.command.groupProtocol == consumerProtocol {
		// The client would fall back to the classic protocol without a word.
		if err := served(ctx, s.client, kmsg.ConsumerGroupHeartbeat, "groups of the consumer protocol"); err != nil {
			return err
		}
		opts, s.reader.settled, s.reader.assigned = append(opts, kgo.ServerSideBalancer()), s.settled, true
	}
	client, err := s.command.conn.Client(ctx, opts...)
	if err != nil {
		return err
	}
	s.reader.client, s.reader.prober = client, s.prober(client)
	runErr := s.reader.run(ctx)
	// Whatever ended the reader, what was printed is committed.
	farewell, cancel := context.WithTimeout(context.WithoutCancel(ctx), commitTimeout)
	defer cancel()
	if err := client.CommitMarkedOffsets(farewell); err != nil {
		err = fmt.Errorf("commit offsets of group %s: %w", s.command.group, cmdline.KafkaError(err, ""))
		if runErr == nil || isEnd(ctx, runErr) {
			runErr = cmdline.WithHint(err, "the group will get some of these records again")
		}
	}
	// It ends the session at once rather than after its time-out.
	_ = client.LeaveGroupContext(farewell)
	client.CloseAllowingRebalance()
	return s.explainType(ctx, runErr)
}

// explainType says so if the member was refused because the name is that of another type of group.
func (s *session) explainType(ctx context.Context, err error) error {
	if !errors.Is(err, kerr.InconsistentGroupProtocol) && !errors.Is(err, kerr.GroupIDNotFound) {
		return err
	}
	groups, _ := client.ListGroups(ctx, s.client) // Else the refusal stands as it is.
	if g := groups[s.command.group]; g != nil && (g.Type == client.ShareGroup || g.Type == client.StreamsGroup) {
		return cmdline.WithHint(fmt.Errorf("%q is a %s group", g.Group, g.Type), "take another name; a share group is joined with 'moldau share consume'")
	}
	return err
}

// served refuses what takes an API that the cluster does not offer.
func served(ctx context.Context, cl *kgo.Client, key kmsg.Key, what string) error {
	resp, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, cl)
	if err != nil || slices.ContainsFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key.Int16() && k.MaxVersion > 0 }) {
		return err
	}
	return cmdline.WithHint(fmt.Errorf("the cluster has no %s", what), "upgrade its brokers; 'moldau cluster api-versions' shows what they speak")
}

// settled reports whether every partition has a member, and this one has read its own. Under KIP-848
// they come bit by bit, and a first assignment may well be empty.
func (s *session) settled(ctx context.Context) (bool, error) {
	self, _ := s.reader.client.GroupMetadata()
	g := &client.Group{Group: s.command.group, Type: client.ConsumerGroup}
	if err := client.DescribeGroups(ctx, s.client, g); errors.Is(err, kerr.TopicAuthorizationFailed) {
		return false, cmdline.WithHint(err, "to stop at an end takes Describe on all topics of the group; -n does not")
	}
	s.reader.mu.Lock()
	defer s.reader.mu.Unlock()
	joined, seenTo := false, kadm.TopicsSet{}
	for _, m := range g.Members {
		joined = joined || m.MemberID == self
		for topic, partitions := range m.Assigned {
			for _, p := range partitions {
				if cur := s.reader.cursors.all[partitionID{Topic: topic, Partition: p}]; m.MemberID != self || cur != nil && cur.done {
					seenTo.Add(topic, p)
				}
			}
		}
	}
	return joined && g.State == "Stable" && !slices.ContainsFunc(s.partitions, func(id partitionID) bool { return !seenTo.Lookup(id.Topic, id.Partition) }), nil
}

func (s *session) groupOptions() []kgo.Opt {
	topics := s.want.selector.names
	opts := []kgo.Opt{
		kgo.ConsumerGroup(s.command.group),
		kgo.ConsumeStartOffset(s.want.from.ForGroup()),
		// Only what take has marked is committed, once a second and at the end of
		// an assignment; a rebalance waits for what is being printed.
		kgo.AutoCommitMarks(),
		kgo.AutoCommitInterval(time.Second),
		kgo.BlockRebalanceOnPoll(),
		// New partitions are seen this soon.
		kgo.MetadataMaxAge(2 * watchEvery),
		kgo.OnPartitionsAssigned(s.assigned),
		kgo.AdjustFetchOffsetsFn(s.begin),
		kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, lost map[string][]int32) { s.unassigned(lost) }),
		kgo.OnPartitionsRevoked(func(ctx context.Context, client *kgo.Client, revoked map[string][]int32) {
			// An error means that another member gets some records again.
			if err := client.CommitMarkedOffsets(ctx); err != nil {
				s.note("commit before a rebalance: %v", err)
			}
			s.unassigned(revoked)
		}),
	}
	if s.want.selector.patterns != nil {
		topics = nil
		for _, pattern := range s.want.selector.patterns {
			topics = append(topics, pattern.String())
		}
		opts = append(opts, kgo.ConsumeRegex())
	}
	return append(opts, kgo.ConsumeTopics(topics...))
}

// assigned is called with the new partitions of this member. If there are any, begin follows and
// hands them to the reader. The reader must not get them earlier, because it could end before begin has committed.
func (s *session) assigned(ctx context.Context, client *kgo.Client, assigned map[string][]int32) {
	s.member = client
	if len(assigned) == 0 {
		s.addCursors(ctx, nil)
	}
}

// addCursors hands assigned partitions to the reader. A reader with an end must know where each of them starts, in
// order to recognize those that have nothing to read.
func (s *session) addCursors(ctx context.Context, assigned map[string][]int32) {
	var starts map[partitionID]int64
	if s.want.bounded {
		starts = s.committed(ctx, assigned)
	}
	s.reader.mu.Lock()
	defer s.reader.mu.Unlock()
	s.reader.assigned = true
	if !s.want.bounded {
		return
	}
	for topic, partitions := range assigned {
		for _, p := range partitions {
			id := partitionID{Topic: topic, Partition: p}
			s.reader.cursors.add(id, starts[id], s.to[id])
		}
	}
}

// begin has partitions of which the group has committed nothing start where --from was when
// the command began, and commits that: a member that ends before its first record would
// have the next one start elsewhere. offsets are what the client has found out, and it calls
// begin after assigned.
func (s *session) begin(ctx context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	fresh, assigned := map[string]map[int32]kgo.EpochOffset{}, map[string][]int32{}
	for topic, partitions := range offsets {
		for p, offset := range partitions {
			assigned[topic] = append(assigned[topic], p)
			from, known := s.from[partitionID{Topic: topic, Partition: p}]
			if !known || offset != s.want.from.ForGroup() {
				continue
			}
			partitions[p] = kgo.NewOffset().At(from)
			if fresh[topic] == nil {
				fresh[topic] = map[int32]kgo.EpochOffset{}
			}
			fresh[topic][p] = kgo.EpochOffset{Epoch: -1, Offset: from}
		}
	}
	s.member.CommitOffsetsSync(ctx, fresh, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, _ *kmsg.OffsetCommitResponse, err error) {
		if err != nil { // What is read will be committed.
			s.note("commit where the group begins: %v", err)
		}
	})
	s.addCursors(ctx, assigned)
	return offsets, nil
}

// committed gives where partitions start: at what the group has committed, or
// else where the command line says. If the group does not say, it is 0, and the
// probe finds out what is there.
func (s *session) committed(ctx context.Context, assigned map[string][]int32) map[partitionID]int64 {
	starts := map[partitionID]int64{}
	offsets, err := s.admin.FetchOffsets(ctx, s.command.group)
	if err != nil {
		return starts
	}
	for topic, partitions := range assigned {
		for _, p := range partitions {
			id := partitionID{Topic: topic, Partition: p}
			starts[id] = s.from[id]
			if offset, ok := offsets.Lookup(topic, p); ok && offset.Err == nil && offset.At >= 0 {
				starts[id] = offset.At
			}
		}
	}
	return starts
}

func (s *session) unassigned(partitions map[string][]int32) {
	s.reader.mu.Lock()
	defer s.reader.mu.Unlock()
	for topic, numbers := range partitions {
		for _, p := range numbers {
			s.reader.cursors.remove(partitionID{Topic: topic, Partition: p})
		}
	}
}
