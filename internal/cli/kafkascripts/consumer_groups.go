package kafkascripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	regexpsyntax "regexp/syntax"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

// consumerGroupsScript corresponds to ConsumerGroupCommand.
func consumerGroupsScript() script {
	return script{
		name:       "kafka-consumer-groups",
		summary:    "List, describe and delete consumer groups, and reset or delete their offsets.",
		equivalent: "moldau groups",
		classes:    []string{"ConsumerGroupCommand"},
		run:        runConsumerGroups,
		flags: connectionFlags(
			flag{name: "list", help: "List the consumer groups."},
			flag{name: "describe", help: "Describe groups."},
			flag{name: "delete", help: "Delete groups."},
			flag{name: "reset-offsets", help: "Reset the offsets of groups that have no members."},
			flag{name: "delete-offsets", help: "Delete the offsets of one group for the given topics."},
			flag{name: "validate-regex", arg: "regex", help: "Check the syntax of a subscription pattern (RE2)."},
			flag{name: "group", arg: "group", repeated: true, help: "A group."},
			flag{name: "all-groups", help: "All consumer groups."},
			flag{name: "topic", arg: "topic[:0,1,2]", repeated: true, help: "A topic, or some of its partitions."},
			flag{name: "all-topics", help: "All partitions for which the group has committed offsets."},
			flag{name: "offsets", help: "With --describe, show the offsets and the lag. This is the default."},
			flag{name: "members", help: "With --describe, show the members."},
			flag{
				name: "state", arg: "state,...", optionalArg: true,
				help: "With --describe or --list, show the state. With --list, the argument filters by state.",
			},
			flag{
				name: "type", arg: "type,...", optionalArg: true,
				help: "With --list, show the type. The argument filters by type: classic or consumer.",
			},
			flag{name: "verbose", help: "With --describe, also show epochs and assignments."},
			flag{name: "dry-run", help: "Only show the new offsets. This is the default."},
			flag{name: "execute", help: "Commit the new offsets."},
			flag{name: "export", help: "Print the new offsets as CSV, for --from-file."},
			flag{name: "to-earliest", help: "Reset to the start of each partition."},
			flag{name: "to-latest", help: "Reset to the end of each partition."},
			flag{name: "to-current", help: "Reset to the committed offset."},
			flag{name: "to-offset", arg: "offset", bits: 64, help: "Reset to this offset."},
			flag{name: "shift-by", arg: "n", bits: 64, help: "Add n, which may be negative, to the committed offset."},
			flag{name: "to-datetime", arg: "YYYY-MM-DDThh:mm:ss.sss", help: "Reset to this time (default zone: UTC)."},
			flag{name: "by-duration", arg: "PnDTnHnMnS", help: "Reset to this long before now."},
			flag{name: "from-file", arg: "file", help: "Reset to the offsets in a CSV file."},
			flag{name: "timeout", arg: "ms", bits: 64, fallback: "30000", help: "How long to wait for the cluster."},
		),
	}
}

func runConsumerGroups(ctx context.Context, in *invocation) error {
	if err := checkGroupFlags(in); err != nil {
		return err
	}
	if in.has("validate-regex") {
		validateRegex(in, in.value("validate-regex"))
		return nil
	}
	err := runGroupAction(ctx, in)
	if err == nil || ctx.Err() != nil || errors.As(err, new(usageError)) {
		return err
	}
	// Kafka's tool exits with code 0 after every error that is not a usage error.
	printGroupError(in, "Executing consumer group command failed due to %s", wrappedMessage(err))
	in.warnHint(err)
	return nil
}

func checkGroupFlags(in *invocation) error {
	for name, actions := range map[string][]string{
		"members": {"describe"}, "verbose": {"describe"}, "offsets": {"describe"},
		"state": {"describe", "list"}, "type": {"list"},
	} {
		if in.has(name) && in.count(actions...) == 0 {
			return usagef("Option(s) [%s] are unavailable given other options on the command line", name)
		}
	}
	if !in.has("validate-regex") && !in.has("bootstrap-server") {
		return in.require("bootstrap-server")
	}
	for _, action := range []string{"describe", "delete", "reset-offsets"} {
		if in.has(action) && in.count("group", "all-groups") == 0 {
			return usagef("Option [%s] takes one of these options: [group], [all-groups]", action)
		}
	}
	switch {
	case in.count("members", "offsets", "state") > 1:
		return usagef("Option [describe] takes at most one of these options: [members], [offsets], [state]")
	case in.has("describe") && in.value("state") != "":
		return usagef("Option [describe] does not take a value for [state]")
	case in.count("delete", "topic") == 2:
		return usagef("The consumer does not support topic-specific offset deletion from a consumer group.")
	case in.has("delete-offsets") && in.count("group", "topic") < 2:
		return usagef("Option [delete-offsets] takes the following options: [group], [topic]")
	case in.has("delete-offsets") && len(in.values("group")) > 1:
		return usagef("Found multiple arguments for option group, but you asked for only one")
	case in.count("list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex") != 1:
		return usagef("Command must include exactly one action: --list, --describe, --delete, --reset-offsets, " +
			"--delete-offsets, --validate-regex")
	}
	return cmp.Or(checkResetFlags(in),
		in.exclude("group", "all-groups", "list"), in.exclude("topic", "list", "describe"))
}

func validateRegex(in *invocation, expression string) {
	_, err := regexp.Compile(expression)
	if syntaxErr, ok := errors.AsType[*regexpsyntax.Error](err); ok {
		in.printf("The regular expression `%s` is invalid: %s.\n", expression, syntaxErr.Code)
		return
	}
	in.printf("The regular expression `%s` is valid.\n", expression)
}

func runGroupAction(ctx context.Context, in *invocation) error {
	connectCtx, cancel := context.WithTimeout(ctx, time.Duration(in.int64("timeout"))*time.Millisecond)
	defer cancel()
	c, err := in.connect(connectCtx)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return codeErrorf(kerr.RequestTimedOut, "Timed out waiting for a node assignment.")
	case err != nil:
		return err
	case in.has("list"):
		return listConsumerGroups(ctx, in, c)
	case in.has("delete-offsets"):
		return deleteGroupOffsets(ctx, in, c)
	}
	names := sortedSet(in.values("group"))
	if in.has("all-groups") {
		groups, err := consumerGroups(ctx, c)
		if err != nil {
			return err
		}
		names = sorts.SortedKeys(groups)
	}
	switch {
	case in.has("describe"):
		return describeGroups(ctx, in, c, names)
	case in.has("delete"):
		return deleteGroups(ctx, in, c, names)
	default:
		return resetOffsets(ctx, in, c, names)
	}
}

func printGroupError(in *invocation, format string, args ...any) {
	in.printf("\nError: "+format+"\n", args...)
}

// consumerGroups returns the groups of consumers by name. It omits share groups, streams groups and the groups of
// other protocols, such as that of Kafka Connect.
func consumerGroups(ctx context.Context, c *cluster) (map[string]*client.Group, error) {
	groups, err := client.ListGroups(ctx, c.kgo)
	maps.DeleteFunc(groups, func(_ string, g *client.Group) bool { return !isConsumerGroup(g) })
	return groups, err
}

func isConsumerGroup(g *client.Group) bool {
	return (g.Type == client.ClassicGroup || g.Type == client.ConsumerGroup) &&
		(g.ProtocolType == "" || g.ProtocolType == "consumer")
}

func listConsumerGroups(ctx context.Context, in *invocation, c *cluster) error {
	types, typeErr := groupFilter(in, "type", "Invalid types list '%s'. Valid types are: %s", "Consumer", "Classic")
	states, stateErr := groupFilter(in, "state", "Invalid state list '%s'. Valid states are: %s",
		"PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling")
	if err := cmp.Or(typeErr, stateErr); err != nil {
		return err
	}
	groups, err := consumerGroups(ctx, c)
	if err != nil {
		return err
	}
	maps.DeleteFunc(groups, func(_ string, g *client.Group) bool {
		return types != nil && !types[g.Type] || states != nil && !states[strings.ToLower(g.State)]
	})
	names := sorts.SortedKeys(groups)
	if in.count("type", "state") == 0 {
		for _, name := range names {
			in.println(name)
		}
		return nil
	}
	t := paddedTable{fixed("GROUP", maxLength(15, names)+10)}
	t.addIf(in.has("type"), fixed("TYPE", 20))
	t.addIf(in.has("state"), fixed("STATE", 20))
	var rows []paddedRow
	for _, name := range names {
		g := groups[name]
		groupType := strings.ToUpper(g.Type[:1]) + g.Type[1:]
		rows = append(rows, paddedRow{"GROUP": name, "TYPE": groupType, "STATE": g.State})
	}
	in.println(strings.Join(t.lines(rows), "\n"))
	return nil
}

// groupFilter returns the set of lower-case words in the value of a flag, or nil if the flag has no value.
func groupFilter(in *invocation, flagName, complaint string, valid ...string) (map[string]bool, error) {
	var words map[string]bool
	if list := in.value(flagName); list != "" {
		words = map[string]bool{}
		for word := range strings.SplitSeq(list, ",") {
			word = strings.TrimSpace(word)
			if !slices.ContainsFunc(valid, func(v string) bool { return strings.EqualFold(v, word) }) {
				return nil, usagef(complaint, list, strings.Join(valid, ", "))
			}
			words[strings.ToLower(word)] = true
		}
	}
	return words, nil
}

func deleteGroups(ctx context.Context, in *invocation, c *cluster, names []string) error {
	results, err := kadm.NewClient(c.kgo).DeleteGroups(ctx, names...)
	var deleted, failures []string
	for _, name := range names {
		result, ok := results[name]
		if !ok {
			result.Err = cmp.Or[error](err, kerr.UnknownServerError)
		}
		if result.Err == nil {
			deleted = append(deleted, "'"+name+"'")
			continue
		}
		failures = append(failures,
			fmt.Sprintf("* Group '%s' could not be deleted due to: %s", name, javaString(result.Err)))
	}
	if len(failures) == 0 {
		in.printf("Deletion of requested consumer groups (%s) was successful.\n", strings.Join(deleted, ", "))
		return nil
	}
	printGroupError(in, "Deletion of some consumer groups failed:\n%s", strings.Join(failures, "\n"))
	if len(deleted) > 0 {
		in.printf("\nThese consumer groups were deleted successfully: %s\n", strings.Join(deleted, ", "))
	}
	return nil
}

func deleteGroupOffsets(ctx context.Context, in *invocation, c *cluster) error {
	partitions, unknown, err := expandTopicFlags(ctx, in, c)
	if err != nil {
		return err
	}
	results := map[kafka.TopicPartition]error{}
	for topic, err := range unknown {
		results[kafka.TopicPartition{Topic: topic, Partition: -1}] = err
	}
	deleted, groupErr := kadm.NewClient(c.kgo).DeleteOffsets(ctx, in.value("group"), topicsSet(partitions))
	var partitionErr error
	for _, tp := range partitions {
		results[tp] = cmp.Or(groupErr, deleted[tp.Topic][tp.Partition])
		partitionErr = cmp.Or(partitionErr, results[tp])
	}
	switch {
	case groupErr != nil:
		printGroupError(in, "%s", javaMessage(groupErr))
	case partitionErr != nil:
		printGroupError(in, "Encountered some partition-level error, see the follow-up details.")
	default:
		in.printf("Request succeeded for deleting offsets from group %s.\n", in.value("group"))
	}
	var rows []paddedRow
	for _, tp := range sortedPartitions(results) {
		row := paddedRow{"TOPIC": tp.Topic, "STATUS": "Successful"}
		if tp.Partition >= 0 {
			row["PARTITION"] = tp.Partition
		}
		if err := results[tp]; err != nil {
			row["STATUS"] = "Error: " + javaString(err)
		}
		rows = append(rows, row)
	}
	paddedTable{growing("TOPIC", 15), fixed("PARTITION", 10), fixed("STATUS", 15)}.print(in, rows)
	return nil
}
