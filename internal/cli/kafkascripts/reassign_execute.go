package kafkascripts

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
)

// reassignmentPlan is the content of --reassignment-json-file.
type reassignmentPlan struct {
	// listed holds the partitions in the order of the file. It may have duplicates.
	listed   []kafka.TopicPartition
	replicas assignment
	// logDirs omits the replicas that may be in any log directory.
	logDirs replicaDirs
}

func readReassignmentPlan(in *invocation) (*reassignmentPlan, error) {
	file, err := readJSONFile(in.value("reassignment-json-file"))
	if err != nil {
		return nil, err
	}
	plan := &reassignmentPlan{listed: file.partitions(), replicas: assignment{}, logDirs: replicaDirs{}}
	for _, p := range file.Partitions {
		if p.Replicas == nil {
			return nil, missingField("replicas")
		}
		if p.LogDirs != nil && len(p.LogDirs) != len(p.Replicas) {
			return nil, failf("Size of replicas list [%s] is different from size of log dirs list [%s] "+
				"for partition %v", joinValues(p.Replicas, ", "), strings.Join(p.LogDirs, ", "), p.id())
		}
		plan.replicas[p.id()] = p.Replicas
		for i, dir := range p.LogDirs {
			if dir != admin.AnyLogDir {
				plan.logDirs[replica{p.id(), p.Replicas[i]}] = dir
			}
		}
	}
	return plan, nil
}

// brokers returns the distinct brokers of the plan, sorted.
func (p *reassignmentPlan) brokers() []int32 {
	return sortedSet(slices.Concat(slices.Collect(maps.Values(p.replicas))...))
}

// checkExecutable returns an error for a plan that no cluster can execute.
func (p *reassignmentPlan) checkExecutable() error {
	if len(p.listed) == 0 {
		return failf("Partition reassignment list cannot be empty")
	}
	if repeated := duplicates(p.listed); repeated != nil {
		return failf("Partition reassignment contains duplicate topic partitions: %s", joinValues(repeated, ","))
	}
	var problems []string
	for _, tp := range p.listed {
		if len(p.replicas[tp]) == 0 {
			return failf("Partition replica list cannot be empty")
		}
		if repeated := duplicates(p.replicas[tp]); repeated != nil {
			problems = append(problems,
				fmt.Sprintf("%v contains multiple entries for %s", tp, joinValues(repeated, ",")))
		}
	}
	if problems != nil {
		return failf("Partition replica lists may not contain duplicate entries: %s", strings.Join(problems, ". "))
	}
	return nil
}

func executeReassignment(ctx context.Context, in *invocation, c *cluster) error {
	plan, err := readReassignmentPlan(in)
	if err != nil {
		return err
	}
	if err := plan.checkExecutable(); err != nil {
		return err
	}
	active, err := activeReassignments(ctx, c)
	if err != nil {
		return err
	}
	if len(active) > 0 && !in.has("additional") {
		return terseError("Cannot execute because there is an existing partition assignment.  Use --additional to " +
			"override this and create a new partition assignment in addition to the existing one. The --additional " +
			"flag can also be used to change the throttle by resubmitting the current reassignment.")
	}
	current, err := printRollbackPlan(ctx, in, c, plan)
	if err != nil {
		return err
	}
	if err := setThrottles(ctx, in, c, plan, current, active); err != nil {
		return err
	}
	failures, err := reassign(ctx, in, c, plan.replicas)
	if err != nil {
		return err
	}
	if failures != nil {
		return terseError("Error reassigning partition(s):\n" + strings.Join(failures, "\n"))
	}
	in.printf("Successfully started partition reassignment%s for %s\n",
		pluralSuffix(len(plan.replicas)), joinValues(sortedPartitions(plan.replicas), ","))
	return startLogDirMoves(ctx, in, c, plan.logDirs)
}

// printRollbackPlan checks that the brokers and partitions of the plan exist. It prints and returns the current
// replicas of these partitions.
func printRollbackPlan(ctx context.Context, in *invocation, c *cluster, plan *reassignmentPlan) (assignment, error) {
	running, err := c.nodeIDs(ctx)
	if err != nil {
		return nil, err
	}
	if unknown := without(plan.brokers(), running); len(unknown) > 0 {
		return nil, failf("Unknown broker id %d", unknown[0])
	}
	current, err := currentAssignment(ctx, c, topicsOf(plan.listed))
	if err != nil {
		return nil, err
	}
	missing := slices.DeleteFunc(slices.Clone(plan.listed), func(tp kafka.TopicPartition) bool {
		return current[tp] != nil
	})
	if len(missing) > 0 {
		return nil, codeErrorf(kerr.UnknownTopicOrPartition, "Unable to find partition: %s", joinValues(missing, ", "))
	}
	maps.DeleteFunc(current, func(tp kafka.TopicPartition, _ []int32) bool { return plan.replicas[tp] == nil })
	logDirs, _, err := readReplicaDirs(ctx, c, plan.listed)
	if err != nil {
		return nil, err
	}
	in.println("Current partition replica assignment\n")
	err = printAssignment(in, current, logDirs)
	in.println("\nSave this to use as the --reassignment-json-file option during rollback")
	return current, err
}

// setThrottles applies --throttle and --replica-alter-log-dirs-throttle. The first also covers the active
// reassignments.
func setThrottles(
	ctx context.Context, in *invocation, c *cluster,
	plan *reassignmentPlan, current assignment, active map[kafka.TopicPartition]admin.Reassignment,
) error {
	rate, logDirRate := in.int64("throttle"), in.int64("replica-alter-log-dirs-throttle")
	if rate < 0 && logDirRate < 0 {
		return nil
	}
	in.println("Warning: You must run --verify periodically, until the reassignment completes, to ensure the " +
		"throttle is removed.")
	if rate >= 0 {
		byPartition := maps.Clone(active)
		for tp, target := range plan.replicas {
			sources := sortedSet(without(current[tp], active[tp].Adding))
			adding := sortedSet(without(target, sources))
			byPartition[tp] = admin.Reassignment{
				Topic:     tp.Topic,
				Partition: tp.Partition,
				Replicas:  slices.Concat(sources, adding),
				Adding:    adding,
			}
		}
		var moves []admin.Reassignment
		for _, tp := range sortedPartitions(byPartition) {
			moves = append(moves, byPartition[tp])
		}
		if err := c.admin.ThrottleMoves(ctx, moves, rate); err != nil {
			return err
		}
		in.printf("The inter-broker throttle limit was set to %d B/s\n", rate)
	}
	if logDirRate >= 0 {
		var moves []admin.Reassignment
		for r := range plan.logDirs {
			moves = append(moves, admin.Reassignment{LogDir: &admin.LogDirMove{Broker: r.broker}})
		}
		if err := c.admin.ThrottleMoves(ctx, moves, logDirRate); err != nil {
			return err
		}
		in.printf("The replica-alter-dir throttle limit was set to %d B/s\n", logDirRate)
	}
	return nil
}

// reassign requests new replicas. A nil list cancels a reassignment. It returns one line for each failed partition.
func reassign(ctx context.Context, in *invocation, c *cluster, targets assignment) (failures []string, err error) {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.TimeoutMillis = c.timeoutMs
	req.AllowReplicationFactorChange = !in.has("disallow-replication-factor-change")
	for _, tp := range sortedPartitions(targets) {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != tp.Topic {
			req.Topics = append(req.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{Topic: tp.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions,
			kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: tp.Partition, Replicas: targets[tp]})
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	c.awaitMetadata(ctx)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := client.ExplainCode(p.ErrorCode, p.ErrorMessage); err != nil {
				failures = append(failures, fmt.Sprintf("%s-%d: %s", t.Topic, p.Partition, javaMessage(err)))
			}
		}
	}
	return failures, client.ExplainCode(resp.ErrorCode, resp.ErrorMessage)
}

func verifyReassignment(ctx context.Context, in *invocation, c *cluster) error {
	plan, err := readReassignmentPlan(in)
	if err != nil {
		return err
	}
	active, err := activeReassignments(ctx, c)
	if err != nil {
		return err
	}
	c.awaitMetadata(ctx) // The brokers may not know yet about a reassignment that the controller has just completed.
	current, failed, err := c.describePartitions(ctx, topicsOf(plan.listed))
	if err != nil {
		return err
	}
	for _, err := range failed {
		if !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return err
		}
	}
	in.println("Status of partition reassignment:")
	for _, tp := range sortedPartitions(plan.replicas) {
		switch _, moving := active[tp]; {
		case moving:
			in.printf("Reassignment of partition %v is still in progress.\n", tp)
		case slices.Equal(current[tp].Replicas, plan.replicas[tp]):
			in.printf("Reassignment of partition %v is completed.\n", tp)
		default:
			in.printf("There is no active reassignment of partition %v, but replica set is %s rather than %s.\n",
				tp, joinValues(current[tp].Replicas, ","), joinValues(plan.replicas[tp], ","))
		}
	}
	done, err := verifyLogDirMoves(ctx, in, c, plan.logDirs)
	if err != nil || !done || len(active) > 0 {
		return err
	}
	return clearThrottles(ctx, in, c, plan)
}

func clearThrottles(ctx context.Context, in *invocation, c *cluster, plan *reassignmentPlan) error {
	if in.has("preserve-throttles") {
		return nil
	}
	running, err := c.nodeIDs(ctx)
	if err != nil {
		return err
	}
	brokers := sortedSet(slices.Concat(running, plan.brokers()))
	topics := topicsOf(plan.listed)
	in.printf("Clearing broker-level throttles on broker%s %s\n", pluralSuffix(len(brokers)), joinValues(brokers, ","))
	in.printf("Clearing topic-level throttles on topic%s %s\n", pluralSuffix(len(topics)), strings.Join(topics, ","))
	defer c.awaitMetadata(ctx)
	return c.admin.RemoveThrottles(ctx, topics)
}

func cancelReassignment(ctx context.Context, in *invocation, c *cluster) error {
	plan, err := readReassignmentPlan(in)
	if err != nil {
		return err
	}
	if c.admin == nil && (len(plan.logDirs) > 0 || !in.has("preserve-throttles")) {
		return cmdline.WithHint(
			errors.New("a controller cannot remove throttles or cancel moves between log directories"),
			"pass the address of a broker with --bootstrap-server, or pass --preserve-throttles")
	}
	active, err := activeReassignments(ctx, c)
	if err != nil {
		return err
	}
	cancelled := assignment{}
	for _, tp := range plan.listed {
		if len(active[tp].Adding)+len(active[tp].Removing) > 0 {
			cancelled[tp] = nil
		}
	}
	if len(cancelled) == 0 {
		in.println("None of the specified partition reassignments are active.")
	} else {
		failures, err := reassign(ctx, in, c, cancelled)
		if err != nil {
			return err
		}
		if failures != nil {
			return terseError(fmt.Sprintf("Error cancelling partition reassignment%s for:\n%s",
				pluralSuffix(len(failures)), strings.Join(failures, "\n")))
		}
		in.printf("Successfully cancelled partition reassignment%s for: %s\n",
			pluralSuffix(len(cancelled)), joinValues(sortedPartitions(cancelled), ","))
	}
	if err := cancelLogDirMoves(ctx, in, c, plan.logDirs); err != nil {
		return err
	}
	return clearThrottles(ctx, in, c, plan)
}
