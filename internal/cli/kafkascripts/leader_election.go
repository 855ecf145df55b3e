package kafkascripts

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

// leaderElectionScript corresponds to LeaderElectionCommand.
func leaderElectionScript() script {
	return script{
		name:       "kafka-leader-election",
		summary:    "Elect the preferred leaders of partitions, or hold unclean elections.",
		equivalent: "moldau partitions elect",
		classes:    []string{"LeaderElectionCommand"},
		run:        runLeaderElection,
		flags: []flag{
			bootstrapServerFlag(),
			commandConfigFlag("admin.config"),
			{name: "election-type", arg: "type", help: "preferred or unclean. An unclean election can lose records."},
			{name: "topic", arg: "topic", help: "The topic of the partition."},
			{name: "partition", arg: "number", bits: 32, help: "The partition of the topic."},
			{name: "all-topic-partitions", help: "All partitions that need an election."},
			{
				name: "path-to-json-file", arg: "file",
				help: `A file such as {"partitions": [{"topic": "foo", "partition": 1}]}.`,
			},
		},
	}
}

func runLeaderElection(ctx context.Context, in *invocation) error {
	if missing := slices.DeleteFunc([]string{"bootstrap-server", "election-type"}, in.has); len(missing) > 0 {
		return usagef("Missing required option(s): %s", strings.Join(missing, ", "))
	}
	set, err := electionPartitions(in)
	if err != nil {
		return err
	}
	electionType := strings.ToUpper(in.value("election-type"))
	how, ok := map[string]kadm.ElectLeadersHow{
		"PREFERRED": kadm.ElectPreferredReplica,
		"UNCLEAN":   kadm.ElectLiveReplica,
	}[electionType]
	if !ok {
		return usagef("Cannot parse argument '%s' of option election-type", in.value("election-type"))
	}
	if set != nil && len(set) == 0 {
		return nil // An empty list in the file must not select all partitions.
	}
	c, err := in.connect(ctx)
	if err != nil {
		return err
	}
	results, err := kadm.NewClient(c.kgo).ElectLeaders(ctx, how, set)
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		in.println("Not authorized to perform leader election")
	}
	if err != nil {
		return err
	}
	c.awaitMetadata(ctx)
	return printElections(in, electionType, results)
}

// electionPartitions returns the partitions that the command line selects, or nil for all partitions.
func electionPartitions(in *invocation) (kadm.TopicsSet, error) {
	switch {
	case in.count("topic", "all-topic-partitions", "path-to-json-file") != 1:
		return nil, usagef("One and only one of the following options is required: " +
			"topic, all-topic-partitions, path-to-json-file")
	case in.has("topic") && !in.has("partition"):
		return nil, usagef("Missing required option(s): partition")
	case in.has("topic"):
		return kadm.TopicsSet{in.value("topic"): {in.int32("partition"): {}}}, nil
	case in.has("partition"):
		return nil, usagef("Option partition is only allowed if topic is used")
	case in.has("all-topic-partitions"):
		return nil, nil
	}
	file, err := readJSONFile(in.value("path-to-json-file"))
	if err != nil {
		return nil, err
	}
	if file.Partitions == nil {
		return nil, failf(`Replica election data is missing "partitions" field`)
	}
	if repeated := duplicates(file.partitions()); repeated != nil {
		return nil, failf("Replica election data contains duplicate partitions: [%s]", joinValues(repeated, ", "))
	}
	return topicsSet(file.partitions()), nil
}

func printElections(in *invocation, electionType string, results kadm.ElectLeadersResults) error {
	errs := map[kafka.TopicPartition]error{}
	for topic, partitions := range results {
		for p, result := range partitions {
			errs[kafka.TopicPartition{Topic: topic, Partition: p}] = client.ExplainError(result.Err, result.ErrMessage)
		}
	}
	var elected, unchanged, failed []kafka.TopicPartition
	for _, tp := range sortedPartitions(errs) {
		switch {
		case errs[tp] == nil:
			elected = append(elected, tp)
		case errors.Is(errs[tp], kerr.ElectionNotNeeded):
			unchanged = append(unchanged, tp)
		default:
			failed = append(failed, tp)
		}
	}
	if elected != nil {
		in.printf("Successfully completed leader election (%s) for partitions %s\n",
			electionType, joinValues(elected, ", "))
	}
	if unchanged != nil {
		in.printf("Valid replica already elected for partitions %s\n", joinValues(unchanged, ", "))
	}
	for _, tp := range failed {
		in.printf("Error completing leader election (%s) for partition: %v: %s\n",
			electionType, tp, javaString(errs[tp]))
	}
	if failed != nil {
		return failf("%d replica(s) could not be elected", len(failed))
	}
	return nil
}
