package kafkascripts

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/placement"
)

// reassignPartitionsScript corresponds to ReassignPartitionsCommand.
func reassignPartitionsScript() script {
	return script{
		name:       "kafka-reassign-partitions",
		summary:    "Move replicas between brokers and between log directories.",
		equivalent: "moldau partitions",
		classes:    []string{"ReassignPartitionsCommand"},
		run:        runReassignPartitions,
		flags: connectionFlags(
			bootstrapControllerFlag(),
			flag{name: "generate", help: "Propose a reassignment without starting it."},
			flag{name: "execute", help: "Start the reassignment in the file."},
			flag{name: "verify", help: "Print the state of the reassignment, and remove the throttles if it is done."},
			flag{name: "cancel", help: "Cancel the reassignment in the file."},
			flag{name: "list", help: "List the reassignments in progress."},
			flag{
				name: "reassignment-json-file", arg: "file",
				help: `A file such as {"partitions": [{"topic": "foo", "partition": 1, "replicas": [1,2,3]}]}.`,
			},
			flag{name: "topics-to-move-json-file", arg: "file", help: `A file such as {"topics": [{"topic": "foo"}]}.`},
			flag{name: "broker-list", arg: "id,...", help: "The brokers on which --generate places the replicas."},
			flag{name: "disable-rack-aware", help: "With --generate, ignore the racks of the brokers."},
			flag{
				name: "throttle", arg: "bytes/s", bits: 64, fallback: "-1",
				help: "Limit the rate of copying between brokers.",
			},
			flag{
				name: "replica-alter-log-dirs-throttle", arg: "bytes/s", bits: 64, fallback: "-1",
				help: "Limit the rate of copying between log directories.",
			},
			flag{
				name: "timeout", arg: "ms", bits: 64, fallback: "10000",
				help: "How long to wait until moves between log directories have started.",
			},
			flag{name: "additional", help: "Start the reassignment although others are in progress."},
			flag{name: "preserve-throttles", help: "With --verify or --cancel, keep the throttles."},
			flag{name: "disallow-replication-factor-change", help: "Reject a different number of replicas."},
		),
	}
}

// reassignAction is an action of kafka-reassign-partitions, with the flags that it needs and those that it allows.
type reassignAction struct {
	name              string
	run               func(context.Context, *invocation, *cluster) error
	required, allowed []string
}

func reassignActions() []reassignAction {
	planFile := []string{"reassignment-json-file"}
	return []reassignAction{
		{"generate", generateReassignment, []string{"topics-to-move-json-file", "broker-list"}, []string{
			"disable-rack-aware",
		}},
		{"execute", executeReassignment, planFile, []string{
			"additional", "throttle", "replica-alter-log-dirs-throttle", "timeout",
			"disallow-replication-factor-change",
		}},
		{"verify", verifyReassignment, planFile, []string{"preserve-throttles"}},
		{"cancel", cancelReassignment, planFile, []string{"bootstrap-controller", "preserve-throttles", "timeout"}},
		{"list", listReassignments, nil, []string{"bootstrap-controller"}},
	}
}

// terseError is a message that kafka-reassign-partitions prints without a prefix.
type terseError string

func (e terseError) Error() string { return string(e) }

func runReassignPartitions(ctx context.Context, in *invocation) error {
	action, err := selectReassignAction(in)
	if err != nil {
		return err
	}
	c, err := in.connectToEither(ctx)
	if err == nil {
		err = action.run(ctx, in, c)
	}
	if terse, ok := errors.AsType[terseError](err); ok {
		return in.failOnStdout(ctx, string(terse), err)
	}
	if err != nil {
		return in.failOnStdout(ctx, "Error: "+wrappedMessage(err), err)
	}
	return nil
}

func selectReassignAction(in *invocation) (reassignAction, error) {
	actions := slices.DeleteFunc(reassignActions(), func(a reassignAction) bool { return !in.has(a.name) })
	switch {
	case len(actions) != 1:
		return reassignAction{},
			usagef("Command must include exactly one action: --generate, --execute, --verify, --cancel, --list")
	case in.count("bootstrap-server", "bootstrap-controller") == 2:
		return reassignAction{}, usagef("Please don't specify both --bootstrap-server and --bootstrap-controller")
	case in.count("bootstrap-server", "bootstrap-controller") == 0:
		return reassignAction{}, usagef("Please specify either --bootstrap-server or --bootstrap-controller")
	}
	action := actions[0]
	if err := in.require(action.required...); err != nil {
		return action, err
	}
	allowed := slices.Concat(action.required, action.allowed,
		[]string{action.name, "bootstrap-server", "command-config"})
	for _, g := range in.given {
		if !slices.Contains(allowed, g.name) {
			return action, usagef(`Option "[%s]" can't be used with action "[%s]"`, g.name, action.name)
		}
	}
	return action, nil
}

func listReassignments(ctx context.Context, in *invocation, c *cluster) error {
	active, err := activeReassignments(ctx, c)
	if err != nil {
		return err
	}
	if len(active) == 0 {
		in.println("No partition reassignments found.")
		return nil
	}
	in.println("Current partition reassignments:")
	for _, tp := range sortedPartitions(active) {
		r := active[tp]
		in.printf("%v: replicas: %s.", tp, joinValues(r.Replicas, ","))
		if len(r.Adding) > 0 {
			in.printf(" adding: %s.", joinValues(r.Adding, ","))
		}
		if len(r.Removing) > 0 {
			in.printf(" removing: %s.", joinValues(r.Removing, ","))
		}
		in.println("")
	}
	return nil
}

func activeReassignments(ctx context.Context, c *cluster) (map[kafka.TopicPartition]admin.Reassignment, error) {
	all, err := admin.ReadReassignments(ctx, c)
	active := map[kafka.TopicPartition]admin.Reassignment{}
	for _, r := range all {
		active[kafka.TopicPartition{Topic: r.Topic, Partition: r.Partition}] = r
	}
	return active, err
}

// assignment holds the replicas of partitions.
type assignment map[kafka.TopicPartition][]int32

// currentAssignment returns the replicas of all partitions of the topics. It fails if a topic does not exist.
func currentAssignment(ctx context.Context, c *cluster, topics []string) (assignment, error) {
	partitions, failed, err := c.describePartitions(ctx, topics)
	if err != nil {
		return nil, err
	}
	for _, topic := range topics {
		if errors.Is(failed[topic], kerr.UnknownTopicOrPartition) {
			return nil, codeErrorf(kerr.UnknownTopicOrPartition, "Topic %s not found.", topic)
		}
		if failed[topic] != nil {
			return nil, failed[topic]
		}
	}
	current := assignment{}
	for tp, p := range partitions {
		current[tp] = p.Replicas
	}
	return current, nil
}

// printAssignment prints an assignment in the format of --reassignment-json-file.
func printAssignment(in *invocation, a assignment, logDirs replicaDirs) error {
	file := jsonFile{Version: 1, Partitions: []jsonPartition{}}
	for _, tp := range sortedPartitions(a) {
		p := jsonPartition{Topic: tp.Topic, Partition: &tp.Partition, Replicas: a[tp]}
		for _, broker := range p.Replicas {
			p.LogDirs = append(p.LogDirs, cmp.Or(logDirs[replica{tp, broker}], admin.AnyLogDir))
		}
		file.Partitions = append(file.Partitions, p)
	}
	return in.printJSON(file)
}

func generateReassignment(ctx context.Context, in *invocation, c *cluster) error {
	ids, err := parseBrokerList(in.value("broker-list"))
	if err != nil {
		return err
	}
	if repeated := duplicates(ids); repeated != nil {
		return failf("Broker list contains duplicate entries: [%s]", joinValues(repeated, ", "))
	}
	file, err := readJSONFile(in.value("topics-to-move-json-file"))
	if err != nil {
		return err
	}
	var topics []string
	for _, t := range file.Topics {
		topics = append(topics, t.Topic)
	}
	if repeated := duplicates(topics); repeated != nil {
		return failf("List of topics to reassign contains duplicate entries: [%s]", strings.Join(repeated, ", "))
	}
	current, err := currentAssignment(ctx, c, topics)
	if err != nil {
		return err
	}
	logDirs, _, err := readReplicaDirs(ctx, c, sortedPartitions(current))
	if err != nil {
		return err
	}
	brokers, err := targetBrokers(ctx, in, c, ids)
	if err != nil {
		return err
	}
	proposed, err := proposeAssignment(current, brokers)
	if err != nil {
		return err
	}
	in.println("Current partition replica assignment")
	if err := printAssignment(in, current, logDirs); err != nil {
		return err
	}
	in.println("\nProposed partition reassignment configuration")
	return printAssignment(in, proposed, nil)
}

// targetBrokers returns the running brokers among ids.
func targetBrokers(ctx context.Context, in *invocation, c *cluster, ids []int32) ([]placement.Broker, error) {
	nodes, err := c.nodes(ctx)
	if err != nil {
		return nil, err
	}
	var brokers []placement.Broker
	withRack := 0
	for _, node := range nodes {
		if !slices.Contains(ids, node.NodeID) {
			continue
		}
		b := placement.Broker{ID: node.NodeID, Eligible: true}
		if node.Rack != nil && !in.has("disable-rack-aware") {
			b.Rack = *node.Rack
			withRack++
		}
		brokers = append(brokers, b)
	}
	if withRack > 0 && withRack < len(brokers) {
		return nil, failf("Not all brokers have rack information. Add --disable-rack-aware in command line to make " +
			"replica assignment without rack information.")
	}
	return brokers, nil
}

// proposeAssignment spreads the replicas evenly over the brokers. Kafka's tool re-creates the assignment from a
// random start, whereas this function moves few replicas.
func proposeAssignment(current assignment, brokers []placement.Broker) (assignment, error) {
	layout := placement.Cluster{Brokers: slices.Clone(brokers)}
	for _, tp := range sortedPartitions(current) {
		if n := len(current[tp]); n > len(brokers) {
			return nil, cmdline.WithHint(failf("The target replication factor of %d cannot be reached because only "+
				"%d broker(s) are registered or some brokers have all their log directories cordoned.",
				n, len(brokers)),
				"--broker-list must name at least %d running brokers", n)
		}
		layout.Partitions = append(layout.Partitions,
			placement.Partition{Topic: tp.Topic, ID: tp.Partition, Replicas: current[tp]})
		for _, id := range current[tp] {
			if !slices.ContainsFunc(layout.Brokers, func(b placement.Broker) bool { return b.ID == id }) {
				layout.Brokers = append(layout.Brokers, placement.Broker{ID: id, Draining: true})
			}
		}
	}
	proposed := maps.Clone(current)
	apply := func(changes []placement.Change) {
		for _, change := range changes {
			proposed[kafka.TopicPartition{Topic: change.Topic, Partition: change.ID}] = change.To
		}
		for i, p := range layout.Partitions {
			layout.Partitions[i].Replicas = proposed[kafka.TopicPartition{Topic: p.Topic, Partition: p.ID}]
		}
	}
	drained, err := placement.Move(layout, 0)
	if err != nil {
		return nil, err
	}
	apply(drained)
	apply(placement.Balance(layout))
	return proposed, nil
}
