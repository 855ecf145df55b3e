package kafkascripts

import (
	"context"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
)

// topicsScript corresponds to TopicCommand.
func topicsScript() script {
	return script{
		name:       "kafka-topics",
		summary:    "Create, list, describe, alter or delete topics.",
		equivalent: "moldau topics",
		classes:    []string{"TopicCommand"},
		flags: connectionFlags([]flag{
			{name: "list", help: "List the topics."},
			{name: "create", help: "Create a topic."},
			{name: "describe", help: "Describe the topics and their partitions."},
			{name: "alter", help: "Increase the number of partitions."},
			{name: "delete", help: "Delete the topics."},
			{name: "topic", arg: "topic", help: "The topic. Except with --create, this is a regular expression."},
			{name: "topic-id", arg: "id", help: "The ID of the topic to describe."},
			{name: "config", arg: "name=value", repeated: true, help: "A setting of the new topic."},
			{name: "partitions", arg: "count", bits: 32, help: "The number of partitions."},
			{name: "replication-factor", arg: "count", bits: 32, help: "The number of replicas of each partition."},
			{name: "replica-assignment", arg: "1:2,2:3,...", help: "The brokers of each partition."},
			{name: "if-exists", help: "Succeed if the topic does not exist."},
			{name: "if-not-exists", help: "Succeed if the topic already exists."},
			{name: "exclude-internal", help: "Omit internal topics."},
			{name: "under-replicated-partitions", help: "Describe only partitions with replicas outside the ISR."},
			{name: "unavailable-partitions", help: "Describe only partitions without a leader."},
			{name: "under-min-isr-partitions", help: "Describe only partitions below min.insync.replicas."},
			{name: "at-min-isr-partitions", help: "Describe only partitions at min.insync.replicas."},
			{name: "topics-with-overrides", help: "Describe only the settings of topics that override a default."},
			{
				name: "partition-size-limit-per-response", arg: "count", bits: 32, fallback: "2000",
				help: "The number of partitions to describe with one request.",
			},
			{name: "delete-config", unsupported: "use 'kafka-configs --alter --delete-config'"},
		}...),
		run: runTopics,
	}
}

func runTopics(ctx context.Context, in *invocation) error {
	if err := checkTopicsFlags(in); err != nil {
		return err
	}
	err := runTopicsAction(ctx, in)
	if err != nil && ctx.Err() == nil {
		in.println("Error while executing topic command : " + javaMessage(err))
	}
	return err
}

func checkTopicsFlags(in *invocation) error {
	actions := []string{"list", "describe", "create", "alter", "delete"}
	switch {
	case in.count(actions...) != 1:
		return usagef("Command must include exactly one action: --list, --describe, --create, --alter or --delete")
	case !in.has("bootstrap-server"):
		return usagef("--bootstrap-server must be specified")
	case in.has("describe") && in.has("if-exists") && in.count("topic", "topic-id") == 0:
		return usagef("--topic or --topic-id is required to describe a topic")
	case in.has("alter") && in.has("config"):
		return cmdline.WithHint(in.exclude("config", "alter"), "use 'kafka-configs --alter --add-config'")
	case in.has("alter"):
		if err := in.require("topic", "partitions"); err != nil {
			return err
		}
	case in.has("create"), in.has("delete"):
		if err := in.require("topic"); err != nil {
			return err
		}
	}
	if in.has("create") {
		if err := in.exclude("replica-assignment", "partitions", "replication-factor"); err != nil {
			return err
		}
	}
	// Each rule is a flag, followed by the actions that accept it.
	rules := [][]string{
		{"config", "create"},
		{"partitions", "create", "alter"},
		{"replication-factor", "create"},
		{"replica-assignment", "create", "alter"},
		{"topics-with-overrides", "describe"},
		{"if-exists", "alter", "delete", "describe"},
		{"if-not-exists", "create"},
		{"exclude-internal", "list", "describe"},
	}
	for _, filter := range partitionFilters {
		rules = append(rules, []string{filter, "describe"})
	}
	action := actions[slices.IndexFunc(actions, in.has)]
	for _, rule := range rules {
		if in.has(rule[0]) && !slices.Contains(rule[1:], action) {
			return in.exclude(rule[0], action)
		}
	}
	return in.exclude("topics-with-overrides", partitionFilters...)
}

func runTopicsAction(ctx context.Context, in *invocation) error {
	if in.has("create") {
		return createTopic(ctx, in)
	}
	c, err := in.connect(ctx)
	if err != nil {
		return err
	}
	topics, err := listTopics(ctx, c)
	if err != nil {
		return err
	}
	if in.has("exclude-internal") {
		topics = slices.DeleteFunc(topics, func(t kmsg.MetadataResponseTopic) bool { return t.IsInternal })
	}
	if in.has("describe") {
		return describeTopics(ctx, in, c, topics)
	}
	topics, err = selectTopicsByName(in, topics)
	switch {
	case err != nil:
		return err
	case in.has("list"):
		in.println(strings.Join(topicNames(topics), "\n"))
		return nil
	case len(topics) == 0:
		return nil
	case in.has("alter"):
		return alterTopics(ctx, in, c, topics)
	default:
		return deleteTopics(ctx, c, topicNames(topics))
	}
}

// listTopics returns the metadata of all topics that the user may describe, sorted by name.
func listTopics(ctx context.Context, c *cluster) ([]kmsg.MetadataResponseTopic, error) {
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	topics := slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.Topic == nil })
	sorts.SortFunc(topics, func(a, b kmsg.MetadataResponseTopic) int { return strings.Compare(*a.Topic, *b.Topic) })
	return topics, nil
}

func topicNames(topics []kmsg.MetadataResponseTopic) []string {
	names := make([]string, len(topics))
	for i, t := range topics {
		names[i] = *t.Topic
	}
	return names
}

// selectTopicsByName returns the topics that match --topic. Except with --list or --if-exists, one must match.
func selectTopicsByName(in *invocation, topics []kmsg.MetadataResponseTopic) ([]kmsg.MetadataResponseTopic, error) {
	if !in.has("topic") {
		return topics, nil
	}
	pattern, err := compileIncludeList(in.value("topic"))
	if err != nil {
		return nil, err
	}
	topics = slices.DeleteFunc(topics, func(t kmsg.MetadataResponseTopic) bool {
		return !pattern.MatchString(*t.Topic)
	})
	if len(topics) == 0 && in.value("topic") != "" && in.count("list", "if-exists") == 0 {
		return nil, illegalArgumentf("Topic '%s' does not exist as expected", in.value("topic"))
	}
	return topics, nil
}

// compileIncludeList compiles a topic filter like Kafka's TopicFilter.IncludeList: commas separate alternatives, and
// spaces and surrounding quotes are ignored.
func compileIncludeList(filter string) (*regexp.Regexp, error) {
	expression := strings.NewReplacer(",", "|", " ", "").Replace(strings.TrimSpace(filter))
	expression = strings.Trim(expression, `"'`)
	pattern, err := client.CompileNamePattern(expression)
	if err != nil {
		return nil, cmdline.WithHint(failf("%s is an invalid regex.", expression), "%v", err)
	}
	return pattern, nil
}

func createTopic(ctx context.Context, in *invocation) error {
	name := in.value("topic")
	req := admin.CreateTopicsRequest{
		Names:             []string{name},
		Partitions:        admin.ClusterDefault,
		ReplicationFactor: admin.ClusterDefault,
		Assignments:       map[int32][]int32{},
		IfNotExists:       in.has("if-not-exists"),
	}
	assignment, err := parseReplicaAssignment(in.value("replica-assignment"))
	if err != nil {
		return err
	}
	for partition, replicas := range assignment {
		req.Assignments[int32(partition)] = replicas
	}
	if req.Configs, err = parseTopicConfigs(in.values("config")); err != nil {
		return err
	}
	if strings.ContainsAny(name, "._") {
		in.println("WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') " +
			"could collide. To avoid issues it is best to use either, but not both.")
	}
	if in.has("replication-factor") {
		factor := in.int32("replication-factor")
		if factor < 1 || factor > math.MaxInt16 {
			return illegalArgumentf("The replication factor must be between 1 and %d inclusive", math.MaxInt16)
		}
		req.ReplicationFactor = int16(factor)
	}
	if in.has("partitions") {
		req.Partitions = in.int32("partitions")
		if req.Partitions < 1 {
			return illegalArgumentf("The partitions must be greater than 0")
		}
	}
	c, err := in.connect(ctx)
	if err != nil {
		return err
	}
	results, err := c.admin.CreateTopics(ctx, req)
	if err == nil && results[0].Status == admin.StatusCreated {
		in.printf("Created topic %s.\n", name)
	}
	return err
}

// parseTopicConfigs parses the values of --config. The last value of a key takes precedence.
func parseTopicConfigs(pairs []string) ([]admin.Config, error) {
	var configs []admin.Config
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		key = strings.TrimSpace(key)
		value = strings.TrimSpace(value)
		if value == "" || strings.Contains(value, "=") {
			return nil, illegalArgumentf("requirement failed: Invalid topic config: " +
				`all configs to be added must be in the format "key=val".`)
		}
		configs = slices.DeleteFunc(configs, func(c admin.Config) bool { return c.Key == key })
		configs = append(configs, admin.Config{Key: key, Value: &value})
	}
	return configs, nil
}

// parseReplicaAssignment parses a list such as "1:2,2:3" into the replicas of each partition.
func parseReplicaAssignment(text string) ([][]int32, error) {
	if text == "" {
		return nil, nil
	}
	var assignment [][]int32
	for partition := range strings.SplitSeq(strings.TrimRight(text, ","), ",") {
		var replicas []int32
		for field := range strings.SplitSeq(partition, ":") {
			id, err := strconv.ParseInt(strings.TrimSpace(field), 10, 32)
			if err != nil {
				return nil, failf("For input string: %q", strings.TrimSpace(field))
			}
			if slices.Contains(replicas, int32(id)) {
				return nil, failf("Partition replica lists may not contain duplicate entries: %d", id)
			}
			replicas = append(replicas, int32(id))
		}
		if len(assignment) > 0 && len(replicas) != len(assignment[0]) {
			return nil, failf("Partition %d has different replication factor: [%s]",
				len(assignment), joinValues(replicas, ", "))
		}
		assignment = append(assignment, replicas)
	}
	return assignment, nil
}

func alterTopics(ctx context.Context, in *invocation, c *cluster, topics []kmsg.MetadataResponseTopic) error {
	assignment, err := parseReplicaAssignment(in.value("replica-assignment"))
	if err != nil {
		return err
	}
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.TimeoutMillis = c.timeoutMs
	for _, t := range topics {
		topic := kmsg.CreatePartitionsRequestTopic{Topic: *t.Topic, Count: in.int32("partitions")}
		// The list includes the existing partitions, whose entries are ignored.
		if assignment != nil {
			topic.Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{}
		}
		for _, replicas := range assignment[min(len(t.Partitions), len(assignment)):] {
			topic.Assignment = append(topic.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: replicas})
		}
		req.Topics = append(req.Topics, topic)
	}
	defer c.awaitMetadata(ctx)
	return execute(ctx, c, req)
}

func deleteTopics(ctx context.Context, c *cluster, names []string) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = c.timeoutMs
	req.TopicNames = names
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	defer c.awaitMetadata(ctx)
	return execute(ctx, c, req)
}
