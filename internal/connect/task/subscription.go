package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// discoveryInterval is how often a sink looks for new topics and partitions. While it has no topic, or lacks one
	// that its configuration names, it looks every waitingInterval.
	discoveryInterval, waitingInterval = 10 * time.Second, 500 * time.Millisecond
	// fetchBytes limits one fetch of a sink, and concurrentFetches the fetches in flight or buffered.
	fetchBytes, concurrentFetches = 8 << 20, 3
	// maxGroupBytes is the longest name of a group that the Kafka client accepts.
	maxGroupBytes = 16382
)

// group returns the consumer group of a sink.
func (j *job) group() string {
	return cmp.Or(j.Config.WithPrefix("consumer.override.")["group.id"], "connect-"+j.spec.Connector)
}

// authorizeGroup checks that a sink may use its group. This includes the default group, because the name of a connector
// can select any group that starts with "connect-".
func (j *job) authorizeGroup(ctx context.Context) error {
	// Some requests have a 16-bit length for the group. After an overflow, the broker would use another group.
	if size := len(j.group()); size > maxGroupBytes {
		return fmt.Errorf("the name of the group has %d bytes, and the limit is %d. Shorten it", size, maxGroupBytes)
	}
	if j.group() == j.spec.Worker.GroupID {
		return fmt.Errorf("%s is the group of the workers. Rename the connector or its group", j.group())
	}
	return j.Authorize(ctx,
		connect.Permission{Operation: kmsg.ACLOperationRead, Resource: kmsg.ACLResourceTypeGroup, Name: j.group()})
}

// authorizeSink checks the permissions that follow from a sink's configuration. It returns a *connect.SettingError for
// each missing one.
func (j *job) authorizeSink(ctx context.Context) error {
	var errs []error
	check := func(key string, err error) {
		if err != nil {
			errs = append(errs, &connect.SettingError{Name: key, Err: err})
		}
	}
	for _, topic := range j.Config.List("topics") {
		check("topics", j.authorizeTopic(ctx, kmsg.ACLOperationRead, topic))
	}
	if topic := j.Config.String(deadLetterKey); topic != "" {
		check(deadLetterKey, j.authorizeTopic(ctx, kmsg.ACLOperationWrite, topic))
	}
	check("consumer.override.group.id", j.authorizeGroup(ctx))
	return errors.Join(errs...)
}

// newConsumer returns a client with the consumer settings of a sink, which has no topics yet.
func (j *job) newConsumer(opts ...kgo.Opt) (*kgo.Client, error) {
	config, err := j.clientConfig("consumer", consumerSettings())
	if err != nil {
		return nil, err
	}
	reset := map[string]kgo.Offset{
		"earliest": kgo.NewOffset().AtStart(), "latest": kgo.NewOffset().AtEnd(), "none": kgo.NewOffset().AtCommitted(),
	}[config.String("auto.offset.reset")]
	isolation := kgo.ReadCommitted()
	if config.String("isolation.level") == "read_uncommitted" {
		isolation = kgo.ReadUncommitted()
	}
	return j.newClient("consumer", append([]kgo.Opt{
		kgo.ConsumeStartOffset(reset), kgo.ConsumeResetOffset(reset), kgo.FetchIsolationLevel(isolation),
		kgo.Rack(config.String("client.rack")), kgo.MetadataMaxAge(discoveryInterval),
		kgo.FetchMinBytes(int32(config.Int("fetch.min.bytes"))), kgo.FetchMaxWait(config.Millis("fetch.max.wait.ms")),
		kgo.FetchMaxPartitionBytes(int32(min(config.Int("max.partition.fetch.bytes"), fetchBytes))),
		kgo.FetchMaxBytes(fetchBytes), kgo.MaxConcurrentFetches(concurrentFetches),
	}, opts...)...)
}

// findTopics returns the existing topics that a sink reads, and the named topics that do not exist. A pattern matches
// only the topics that the connector's creator may read, as it would in a consumer with the creator's credentials.
func (j *job) findTopics(ctx context.Context, cl *kgo.Client) (found kadm.TopicDetails, missing []string, err error) {
	named := j.Config.List("topics")
	metadata, err := kadm.NewClient(cl).Metadata(ctx, named...)
	if err != nil {
		return nil, nil, explainKafka(err, "cannot list the topics")
	}
	found = metadata.Topics
	expression := j.Config.String("topics.regex")
	pattern, _ := saferegexp.CompileJavaFullMatch(expression) // Catalog.Build has checked it.
	for _, topic := range found.Sorted() {
		switch {
		case named == nil && (j.isHidden(topic, expression) || !pattern.MatchString(topic.Topic)):
			delete(found, topic.Topic)
		case named == nil:
			if err := j.authorizeTopic(ctx, kmsg.ACLOperationRead, topic.Topic); errors.Is(err, connect.ErrDenied) {
				delete(found, topic.Topic)
			} else if err != nil {
				return nil, nil, connect.Retriable(err)
			}
		case errors.Is(topic.Err, kerr.UnknownTopicOrPartition):
			delete(found, topic.Topic)
			missing = append(missing, topic.Topic)
		case topic.Err != nil:
			return nil, nil, explainKafka(topic.Err, "cannot look up the topic %s", topic.Topic)
		}
	}
	return found, missing, nil
}

// isHidden reports whether a pattern leaves out a topic because it is internal.
//
// Differs from Kafka: the pattern of a sink does not match _schemas or the topics of Connect workers and SQL engines.
// It matches the audit topic only if it contains its name, and another internal topic only if it contains the start of
// that topic's name.
func (j *job) isHidden(topic kadm.TopicDetail, expression string) bool {
	if topic.Topic == j.spec.Worker.AuditTopic {
		return !strings.Contains(strings.ReplaceAll(expression, `\`, ""), topic.Topic)
	}
	if topic.IsInternal || kafka.IsControlTopic(topic.Topic, j.spec.Worker.ControlTopics...) {
		return true
	}
	literals := strings.FieldsFunc(expression, func(r rune) bool { return strings.ContainsRune(`\.*+?|^$:()[]{}`, r) })
	return kafka.IsInternal(topic.Topic) && !slices.ContainsFunc(literals, func(start string) bool {
		return kafka.IsInternal(start) && strings.HasPrefix(topic.Topic, start)
	})
}

// subscribe adds a sink's topics to a consumer as they appear. It returns when ctx ends, or with an error after which
// the task must start again.
func (j *job) subscribe(ctx context.Context, consumer *kgo.Client) error {
	subscribed := map[string]kadm.TopicID{}
	for wasWaiting := false; ; {
		found, missing, err := j.findTopics(ctx, consumer)
		if err != nil && !connect.IsRetriable(err) {
			return err
		}
		for topic, id := range subscribed {
			if current, ok := found[topic]; err == nil && (!ok || current.ID != id) {
				return fmt.Errorf("the topic %s has been deleted, or the connector may no longer read it", topic)
			}
		}
		var added []string
		for topic, detail := range found {
			if _, ok := subscribed[topic]; !ok {
				added, subscribed[topic] = append(added, topic), detail.ID
			}
		}
		consumer.AddConsumeTopics(added...)
		var waiting string
		switch {
		case err != nil:
			waiting = "Waiting for Kafka: " + err.Error()
		case missing != nil:
			waiting = "Waiting for topics that do not exist: " + strings.Join(missing, ", ")
		case len(found) == 0:
			waiting = "Waiting for a topic that matches topics.regex and that the connector's creator may read"
		}
		if waiting != "" || wasWaiting {
			j.monitor.SetActivity(waiting)
		}
		interval := discoveryInterval
		wasWaiting = waiting != ""
		if wasWaiting {
			interval = waitingInterval
		}
		if err := pause.For(ctx, interval); err != nil {
			return err
		}
	}
}

// commitStartOffsets replaces each start offset that means "the end of the partition" by a number, and commits it.
//
// Differs from Kafka: a sink with auto.offset.reset=latest commits its start offsets before it reads. Otherwise a task
// that is restarted before its first commit would move to the end again, and skip the records in between.
func (s *sink) commitStartOffsets(
	ctx context.Context, starts map[string]map[int32]kgo.Offset,
) (map[string]map[int32]kgo.Offset, error) {
	var atEnd kadm.TopicsSet
	for topic, partitions := range starts {
		for partition, start := range partitions {
			if start == kgo.NewOffset().AtEnd() {
				atEnd.Add(topic, partition)
			}
		}
	}
	if len(atEnd) == 0 {
		return starts, nil
	}
	list := (*kadm.Client).ListCommittedOffsets
	if s.config.String("isolation.level") == "read_uncommitted" {
		list = (*kadm.Client).ListEndOffsets
	}
	ends, err := list(kadm.NewClient(s.consumer), ctx, atEnd.Topics()...)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	commits := map[connect.TopicPartition]commit{}
	for topic, partitions := range atEnd {
		for partition := range partitions {
			end, ok := ends.Lookup(topic, partition)
			if !ok || end.Err != nil {
				return nil, cmp.Or(end.Err, error(kerr.LeaderNotAvailable))
			}
			starts[topic][partition] = kgo.NewOffset().At(end.Offset)
			commits[connect.TopicPartition{Topic: topic, Partition: partition}] = parseCommit(end.Offset, -1, "")
		}
	}
	return starts, s.commitOffsets(ctx, commits)
}

// checkMembership returns an error unless the coordinator confirms that a member is still in the sink's group.
func (s *sink) checkMembership(ctx context.Context, member string) error {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Group, req.MemberID = s.group(), member
	_, req.Generation = s.consumer.GroupMetadata()
	resp, err := req.RequestWith(ctx, s.consumer)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	switch {
	case errors.Is(err, kerr.RebalanceInProgress), errors.Is(err, kerr.IllegalGeneration):
		return nil
	case errors.Is(err, kerr.UnknownMemberID):
		return fmt.Errorf("the task cannot retry a write, because it is no longer a member of the group %s. It "+
			"continues at the committed offsets when it restarts", s.group())
	}
	return explainKafka(err, "cannot consume in the group %s", s.group())
}

// evictPredecessors removes the members that killed tasks have left behind: the earlier instances of this task, and the
// tasks beyond the current number. The group would otherwise wait for their sessions to expire.
//
// The eviction waits until this instance has joined. If the group became empty, the coordinator would delay the next
// rebalance by group.initial.rebalance.delay.ms.
func (s *sink) evictPredecessors(ctx context.Context) {
	policy := backoff.Policy{Min: 50 * time.Millisecond, Max: time.Second}
	for retry := 0; policy.Wait(ctx, retry) == nil; retry++ {
		own, _ := s.consumer.GroupMetadata()
		if own == "" {
			continue
		}
		var hasJoined bool
		var dead []string
		for _, member := range s.members(ctx, s.consumer) {
			if member.MemberID == own {
				hasJoined = true
			} else if index, ok := s.taskIndex(member); ok && (index == s.spec.Index || index >= s.spec.Count) {
				dead = append(dead, member.MemberID)
			}
		}
		if hasJoined && s.evict(ctx, s.consumer, dead...) == nil {
			return
		}
	}
}

// taskIndex returns the number of the task that a member is, and reports whether it is a task of this connector.
func (j *job) taskIndex(member kadm.DescribedGroupMember) (int, bool) {
	suffix, hasPrefix := strings.CutPrefix(member.ClientID, j.clientIDPrefix("consumer"))
	index, err := strconv.Atoi(suffix)
	return index, hasPrefix && err == nil
}

// members returns the members of a sink's group, or nil if it cannot be described.
func (j *job) members(ctx context.Context, cl *kgo.Client) []kadm.DescribedGroupMember {
	groups, _ := kadm.NewClient(cl).DescribeGroups(ctx, j.group())
	return groups[j.group()].Members
}

// evict removes members from a sink's group.
func (j *job) evict(ctx context.Context, cl *kgo.Client, members ...string) error {
	if len(members) == 0 {
		return nil
	}
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Group = j.group()
	for _, id := range members {
		req.Members = append(req.Members, kmsg.LeaveGroupRequestMember{MemberID: id, Reason: new("the task has ended")})
	}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}
