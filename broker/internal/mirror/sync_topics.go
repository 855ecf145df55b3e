package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// topicSelector returns a function that reports whether a valid Spec selects a topic.
func (s *Service) topicSelector(spec *mirrortag.Spec) func(string) bool {
	matches, _ := spec.Topics.Compile()
	c := s.opts.Config.Broker
	worker := c.HTTP.Connect.Topics
	return func(name string) bool {
		switch {
		case name == kafka.SchemasTopic:
			return !spec.SkipSchemas
		case name == worker["config"], name == worker["offset"], strings.HasPrefix(name, kafka.SQLPrefix):
			return !spec.SkipDefinitions
		case name == "" || s.belongsToOneCluster(name):
			return false
		default:
			return matches(name) && (!kafka.IsInternal(name) || spec.Topics.Names(name))
		}
	}
}

// belongsToOneCluster reports whether a topic holds state that has no meaning in another cluster.
func (s *Service) belongsToOneCluster(name string) bool {
	c := s.opts.Config.Broker
	worker := c.HTTP.Connect.Topics
	isCopied := name == kafka.SchemasTopic || name == worker["config"] || name == worker["offset"] ||
		strings.HasPrefix(name, kafka.SQLPrefix)
	isLocalControlTopic := !isCopied && kafka.IsControlTopic(name, c.AuditTopic, worker["status"])
	return isLocalControlTopic || strings.HasPrefix(name, mirrortag.DrillPrefix)
}

// maxPartitions limits what a source can make this cluster create.
const maxPartitions = 200_000

// listTopics returns the source's topics. A list omits the topics that the mirror's user may not describe. That must
// not look like the deletion of a topic that waits for its new copy, so listTopics asks for such a topic by its name.
func (r *round) listTopics(ctx context.Context) (*topology, error) {
	all, err := r.source.describe(ctx, nil)
	if err != nil {
		return nil, err
	}
	pending := r.service.image().TopicsAwaitingRecopy(r.name)
	unlisted := slices.DeleteFunc(pending, func(name string) bool { return all.topics[name] != nil })
	if len(unlisted) == 0 {
		return all, nil
	}
	named, err := r.source.describe(ctx, unlisted)
	if err != nil {
		return nil, err
	}
	maps.Copy(all.topics, named.topics)
	return all, nil
}

// copyTopics creates the new topics, and makes the mirrored ones follow the source's partitions, epochs and settings.
func (r *round) copyTopics(ctx context.Context) error {
	image := r.service.image()
	added, followed := r.classifyTopics(ctx, image)
	r.checkPatterns()
	total := 0
	for _, name := range slices.Concat(added, followed) {
		total += len(r.topology.topics[name].partitions)
	}
	if total > maxPartitions {
		return fmt.Errorf("the mirror selects %d partitions, but can have only %d: split it", total, maxPartitions)
	}
	var changes []metadata.MirroredTopicChange
	for _, name := range followed {
		r.checkReplicas(image, name)
		r.checkCompanions(image, name)
		if change := r.newChange(image, name); isBehind(image.Topic(name), change.SourceEpochs) {
			changes = append(changes, change)
		}
	}
	for name := range image.MirroredTopicNames() {
		isGone := image.Topic(name) == nil && r.topology.topics[name] == nil
		if isGone && image.LastMirroredTopic(name).Mirror == r.name {
			changes = append(changes, image.NewMirroredTopicChange(name, ""))
		}
	}
	changes = append(changes, r.withConfigs(ctx, image, added, &r.problems)...)
	if err := r.commitTopics(ctx, changes, &r.problems); err != nil || !r.isFull {
		return err
	}
	return r.commitTopics(ctx, r.withConfigs(ctx, image, followed, &r.fullProblems), &r.fullProblems)
}

// Uncopied implements mirrortag.Uncopied.
func (s *Service) Uncopied(ctx context.Context, selection mirrortag.Selection) (all []mirrortag.Problem, _ error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	_, definition, err := s.lookUp(ctx, selection.Mirror)
	if err != nil {
		return nil, err
	}
	var l *link
	if m := s.mirror(selection.Mirror); m != nil {
		l = m.link.Load()
	}
	if l == nil {
		return nil, unavailable(errors.New("the mirror has no connection to its source"))
	}
	r := l.syncer.newRound(false)
	r.isStopped = definition.IsStopped
	if r.topology, err = r.listTopics(ctx); err != nil {
		return nil, invalid("Broker %d %v.", s.opts.NodeID, err)
	}
	image, selects := s.image(), selector(selection.Topics)
	added, followed := r.classifyTopics(ctx, image)
	for _, name := range added {
		all = append(all, mirrortag.Problem{Topic: name, Message: "the source's topic " + name + " has no copy yet"})
	}
	for _, name := range followed {
		if n, want := image.Topic(name).NumPartitions(), len(r.topology.topics[name].partitions); n < want {
			all = append(all, mirrortag.Problem{
				Topic: name, Message: fmt.Sprintf("%s has only %d of the source's %d partitions", name, n, want),
			})
		}
	}
	for _, p := range r.problems {
		all = append(all, p.Problem)
	}
	return limitList(slices.DeleteFunc(all, func(p mirrortag.Problem) bool { return !selects(p.Topic) })), nil
}

// checkPatterns reports the topic patterns that match nothing. If all of them do, the mirror protects no data.
func (r *round) checkPatterns() {
	if !r.isFull || r.isStopped {
		return
	}
	patterns, names := r.definition.Spec.Topics.Include, slices.Collect(maps.Keys(r.topology.topics))
	unmatched := slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool {
		matches, _ := mirrortag.Filter{Include: []string{pattern}}.Compile()
		return r.topology.topics[pattern] != nil || slices.ContainsFunc(names, matches)
	})
	e := harmless
	if len(unmatched) == len(patterns) {
		e = blocks
	}
	for _, pattern := range unmatched {
		r.fullProblems = append(r.fullProblems, problem{mirrortag.Problem{
			Message: fmt.Sprintf("the pattern %q matches no topic that the mirror's user may describe", pattern),
			Hint:    "a pattern is a regular expression for a whole name, such as orders.*",
		}, e})
	}
}

func (r *round) commitTopics(ctx context.Context, changes []metadata.MirroredTopicChange, problems *[]problem) error {
	if len(changes) == 0 {
		return nil
	}
	failed, err := r.service.commit(ctx, metadata.MirrorChange{Mirror: r.name, Topics: changes})
	for _, change := range changes {
		if err := failed[change.Name]; err != nil {
			*problems = append(*problems, topicProblem(change.Name, err, ""))
		}
	}
	return err
}

func topicProblem(topic string, err error, hint string) problem {
	return problem{mirrortag.Problem{
		Topic: topic, Hint: hint,
		Message: fmt.Sprintf("the topic %s does not follow the source: %s", topic, messageOf(err)),
	}, effectOf(err)}
}

// classifyTopics returns the source's topics whose mirroring must begin, and those that are being mirrored.
func (r *round) classifyTopics(ctx context.Context, image *metadata.Image) (added, followed []string) {
	var existing []string
	for _, name := range sorts.SortedKeys(r.topology.topics) {
		source, state := r.topology.topics[name], image.MirroredTopic(name)
		isOwn := state.Mirror == r.name
		wasDeletedAfterFailover := image.StateAtDeletion(r.name, name) == mirrortag.Stopped
		mayBeAdded := !isOwn && !r.isStopped && r.selectsTopic(name)
		isWanted := isOwn || mayBeAdded || image.AwaitsRecopy(r.name, name)
		switch {
		case isOwn && (state.State != mirrortag.Mirroring || source.isRecreated(state.SourceID)):
		case isOwn && r.definition.FollowsFormerSource(state):
		case wasDeletedAfterFailover, !isWanted:
			if !r.service.belongsToOneCluster(name) {
				r.unselected.Topics = append(r.unselected.Topics, name)
			}
		case source.err != nil:
			r.problems = append(r.problems, topicProblem(name, source.err, ""))
		case isOwn:
			followed = append(followed, name)
		case image.Topic(name) == nil:
			added = append(added, name)
		case state.State.IsReadOnly():
			r.reportConflict(name, "it belongs to the mirror "+state.Mirror, "")
		default:
			existing = append(existing, name)
		}
	}
	if len(added)+len(existing) > 0 {
		isOurs := r.copiesOfThisCluster(ctx)
		added = slices.DeleteFunc(added, isOurs)
		existing = slices.DeleteFunc(existing, isOurs)
	}
	if len(existing) == 0 {
		return added, followed
	}
	// A record that arrives after this check is found by the comparison with the source, which halts the partition.
	status := r.service.gather(ctx, image, StatusArgs{Mirror: r.name, Others: existing})
	for _, name := range existing {
		local := status.ofTopic(image.Topic(name))
		switch {
		case slices.ContainsFunc(local, func(p *PartitionStatus) bool { return p.End == mirrortag.Unknown }):
			r.problems = append(r.problems, topicProblem(name, kerr.LeaderNotAvailable, ""))
		case slices.ContainsFunc(local, func(p *PartitionStatus) bool { return !p.IsEmpty }),
			len(local) > len(r.topology.topics[name].partitions), image.MirroredTopic(name).State != "":
			r.reportConflict(name, "this cluster has its own topic with that name", fmt.Sprintf(
				"'moldau mirrors resync %s --topic %s' saves the local records and replaces them, and ", r.name, name))
		default:
			added = append(added, name)
		}
	}
	return added, followed
}

// copiesOfThisCluster returns a function that reports whether the source mirrors a topic from this cluster. Mirroring
// it back would leave it read-only on both sides. Only a Moldau that lets the user describe its mirrors can tell.
func (r *round) copiesOfThisCluster(ctx context.Context) func(topic string) bool {
	copies := map[string]bool{}
	send := r.source.client.Request
	if mirrors, err := rpc.Call(ctx, send, mirrortag.Describe, mirrortag.DescribeArgs{}); err == nil {
		for _, m := range mirrors {
			for _, t := range m.Topics {
				copies[t.Name] = m.SourceClusterID == r.service.opts.ClusterID && t.State.IsReadOnly()
			}
		}
	}
	return func(topic string) bool { return copies[topic] }
}

func (r *round) reportConflict(topic, reason, advice string) {
	flag := "--exclude-topic " + topic
	if topic == kafka.SchemasTopic {
		flag = "--skip-schemas"
	} else if kafka.IsControlTopic(topic) {
		flag = "--skip-definitions"
	}
	r.conflicts[topic] = true
	r.problems = append(r.problems, topicProblem(topic, kafka.Errorf(kerr.TopicAlreadyExists, "%s", reason),
		fmt.Sprintf("%s'moldau mirrors alter %s %s' leaves the topic out", advice, r.name, flag)))
}

// newChange returns the change that makes a topic follow the source, without its configs.
func (r *round) newChange(image *metadata.Image, name string) metadata.MirroredTopicChange {
	source, opts := r.topology.topics[name], &r.service.opts
	change := image.NewMirroredTopicChange(name, mirrortag.Mirroring)
	change.SourceID = source.id.String()
	for _, p := range source.partitions {
		change.SourceEpochs = append(change.SourceEpochs, p.epoch)
	}
	if image.Topic(name) == nil {
		change.ReplicationFactor = r.replicationFactor(image, source)
		change.NeedsNewID = opts.HasRemoteSegments != nil &&
			opts.HasRemoteSegments(name, source.id, len(source.partitions))
	}
	return change
}

func (r *round) replicationFactor(image *metadata.Image, source *sourceTopic) int16 {
	usable := 0
	for b := range image.Brokers() {
		if image.AcceptsReplicas(b) {
			usable++
		}
	}
	replicas := min(max(source.replicas, r.service.opts.Config.Broker.DefaultReplicationFactor), usable)
	return cmp.Or(r.definition.Spec.ReplicationFactor, int16(replicas))
}

// checkReplicas reports a topic that has no redundancy although it should, for example because a client created it
// before the mirror did.
func (r *round) checkReplicas(image *metadata.Image, name string) {
	if image.Topic(name).Partition(0).ReplicationFactor() == 1 &&
		r.replicationFactor(image, r.topology.topics[name]) > 1 {
		r.problems = append(r.problems, problem{mirrortag.Problem{
			Topic: name, Message: "the topic " + name + " has only one replica in this cluster",
			Hint: "raise its replication factor",
		}, harmless})
	}
}

// isQueue reports whether the overrides of a topic let it receive delayed records.
func isQueue(overrides map[string]string) bool {
	return strings.EqualFold(overrides["moldau.queue.enable"], "true")
}

// companions lists the topics without which the copy of another topic is incomplete. If a topic has the setting, the
// name of its companion has the suffix.
var companions = []struct{ setting, suffix, problem string }{
	{"moldau.queue.enable", ".delayed", "the records that wait in %s are not copied"},
	{
		"errors.deadletterqueue.group.enable", ".redrives",
		"%s is not copied, so a redrive in this cluster would repeat those of the source",
	},
}

// checkCompanions reports the companions of a topic that are neither copied nor excluded. It knows only their
// conventional names, because the mirror does not read the settings of topics that it does not select.
func (r *round) checkCompanions(image *metadata.Image, topic string) {
	for _, c := range companions {
		name := topic + c.suffix
		if r.topology.topics[name] == nil || !strings.EqualFold(image.TopicConfig(topic)[c.setting], "true") ||
			r.selectsTopic(name) || image.MirroredTopic(name).State != "" {
			continue
		}
		if isAllowed, _ := (mirrortag.Filter{Exclude: r.definition.Spec.Topics.Exclude}).Compile(); isAllowed(name) {
			r.problems = append(r.problems, problem{mirrortag.Problem{
				Topic: topic, Message: fmt.Sprintf(c.problem, name),
				Hint: "add it to --topic or --exclude-topic with 'moldau mirrors alter " + r.name + "'",
			}, blocks})
		}
	}
}

// isBehind reports whether a topic needs more partitions or higher leader epochs.
func isBehind(topic *metadata.Topic, sourceEpochs []kafka.LeaderEpoch) bool {
	for id, epoch := range sourceEpochs {
		if p := topic.Partition(int32(id)); p == nil || p.LeaderEpoch-metadata.MirrorEpochMargin < epoch {
			return true
		}
	}
	return false
}

// topicsPerDescribe limits the size of a DescribeConfigs response.
const topicsPerDescribe = 500

// withConfigs returns the changes of those topics that are not mirrored yet or whose settings differ from the source's.
// No topic is created without its settings, because the local defaults could delete its records.
func (r *round) withConfigs(
	ctx context.Context, image *metadata.Image, topics []string, problems *[]problem,
) (changes []metadata.MirroredTopicChange) {
	defaults := r.service.topicDefaults(image)
	described, failures := r.source.readTopicConfigs(ctx, topics)
	for _, name := range topics {
		if err := failures[name]; err != nil {
			hint := hintIfDenied(err, "DESCRIBE_CONFIGS on the topic")
			*problems = append(*problems, topicProblem(name, fmt.Errorf("cannot read its settings: %w", err), hint))
			continue
		}
		change := r.newChange(image, name)
		change.Configs = r.service.translateConfigs(described[name], defaults, change.SeenSinceMs == 0, problems)
		if image.Topic(name) == nil {
			maps.Copy(change.Configs, image.MirrorDetails(name).LocalConfigs)
		}
		local := maps.Clone(image.TopicConfig(name))
		maps.DeleteFunc(local, func(key, _ string) bool { return !mirrortag.IsMirroredConfig(key) })
		if change.SeenSinceMs == 0 || !maps.Equal(local, change.Configs) {
			changes = append(changes, change)
		}
	}
	return changes
}

// readTopicConfigs returns either the settings or an error for each topic.
func (s *source) readTopicConfigs(
	ctx context.Context, topics []string,
) (all map[string]*kmsg.DescribeConfigsResponseResource, failures map[string]error) {
	all = map[string]*kmsg.DescribeConfigsResponseResource{}
	failures = map[string]error{}
	for chunk := range slices.Chunk(topics, topicsPerDescribe) {
		described, requestErr := s.readConfigs(ctx, kmsg.ConfigResourceTypeTopic, chunk)
		for _, name := range chunk {
			resource, ok := described[name]
			if err := sourceError(resource.ErrorCode); !ok || err != nil {
				failures[name] = cmp.Or(err, requestErr, errOmitted)
			} else {
				all[name] = &resource
			}
		}
	}
	return all, failures
}

func hintIfDenied(err error, permission string) string {
	if errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.GroupAuthorizationFailed) {
		return "in the source, allow the mirror's user " + permission
	}
	return ""
}

func (s *source) readConfigs(
	ctx context.Context, kind kmsg.ConfigResourceType, names []string,
) (map[string]kmsg.DescribeConfigsResponseResource, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range names {
		req.Resources = append(req.Resources,
			kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name})
	}
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return nil, err
	}
	described := map[string]kmsg.DescribeConfigsResponseResource{}
	for _, resource := range resp.Resources {
		described[resource.ResourceName] = resource
	}
	return described, nil
}

// topicDefaults returns the settings of a topic without overrides.
func (s *Service) topicDefaults(image *metadata.Image) map[string]string {
	defaults, cluster := map[string]string{}, image.Config(metadata.ConfigResource{Type: metadata.ResourceBroker})
	for _, e := range config.DescribeTopic(s.opts.Config, "", cluster, nil, nil) {
		defaults[e.Name] = *cmp.Or(e.Value, new(string))
	}
	return defaults
}

var (
	// essentialConfigs decide which records a topic keeps or accepts. They are copied even from the source's defaults.
	essentialConfigs = []string{
		"cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms",
		"max.compaction.lag.ms", "max.message.bytes", "message.timestamp.type", "message.timestamp.before.max.ms",
		"message.timestamp.after.max.ms",
	}
	// tierConfigs are copied once, to a new topic in a cluster that has an object store.
	tierConfigs = []string{"remote.storage.enable", "local.retention.ms", "local.retention.bytes", "diskless.enable"}
)

// translateConfigs returns the overrides that make a local topic behave like the source's. It skips the settings of
// other products, and reports those whose values are invalid here.
func (s *Service) translateConfigs(
	source *kmsg.DescribeConfigsResponseResource, defaults map[string]string, isNew bool, problems *[]problem,
) map[string]string {
	overrides, broker := map[string]string{}, s.opts.Config.Broker
	for _, c := range source.Configs {
		isOverride := c.Source == kmsg.ConfigSourceDynamicTopicConfig
		switch _, isKnown := config.TopicKeys().Lookup(c.Name); {
		case c.Value == nil || !isKnown:
		case slices.Contains(essentialConfigs, c.Name) && (isOverride || *c.Value != defaults[c.Name]),
			slices.Contains(tierConfigs, c.Name) && isOverride && isNew && broker.Store.Enabled:
			overrides[c.Name] = *c.Value
		case isOverride && mirrortag.IsMirroredConfig(c.Name):
			if err := broker.ValidateTopic(nil, map[string]string{c.Name: *c.Value}); err != nil {
				*problems = append(*problems, problem{mirrortag.Problem{
					Topic: source.ResourceName,
					Message: fmt.Sprintf("a setting of the topic %s is not copied: %s",
						source.ResourceName, messageOf(err)),
					Hint: "change or remove " + c.Name + " in the source",
				}, harmless})
				continue
			}
			overrides[c.Name] = *c.Value
		}
	}
	if isNew && isQueue(overrides) && defaults["diskless.enable"] == "true" && overrides["diskless.enable"] == "" {
		overrides["diskless.enable"] = "false" // A delay topic delivers nothing to a diskless target.
	}
	if _, ok := overrides["diskless.enable"]; ok && broker.ValidateTopic(nil, overrides) != nil {
		delete(overrides, "diskless.enable") // A store that only Kafka's settings configure has no diskless topics.
	}
	return overrides
}
