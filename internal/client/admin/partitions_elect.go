package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// ElectionRequest selects partitions for a leader election.
type ElectionRequest struct {
	PartitionSelection
	// Unclean elects an out-of-sync replica for partitions without a leader, which can lose acknowledged records.
	// By default, the election restores the preferred leader.
	Unclean bool
	// DryRun creates a plan that is only for display. ElectLeaders does nothing with such a plan.
	DryRun bool
}

// Election is the planned or actual outcome of a leader election for one partition. A leader of -1 means none, or not
// yet known.
type Election struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Previous  int32   `json:"previousLeader"`
	Leader    int32   `json:"leader"`
	Status    string  `json:"status"`
	Error     *string `json:"error,omitempty"`
}

// ElectionPlan is a Plan of leader elections.
type ElectionPlan struct {
	Plan[Election]

	unclean, dryRun bool
}

// PlanElections returns the selected partitions that need a leader election. Unless req.DryRun is set, it refuses an
// unclean election in which Apache Kafka would elect an empty replica, because that would erase the records of the
// other replicas.
func (cl *Client) PlanElections(ctx context.Context, req ElectionRequest) (_ *ElectionPlan, err error) {
	defer convertError(&err)
	details, selected, err := cl.selectPartitions(ctx, req.PartitionSelection)
	if err != nil {
		return nil, err
	}
	elections := []Election{}
	for _, d := range details.Sorted() {
		for _, p := range d.Partitions.Sorted() {
			needed := p.Leader != preferredLeader(p)
			if req.Unclean {
				needed = isOffline(p)
			}
			if !needed || !selected(d.Topic, p.Partition) {
				continue
			}
			one := Election{
				Topic:     d.Topic,
				Partition: p.Partition,
				Previous:  p.Leader,
				Leader:    preferredLeader(p),
				Status:    "would be elected",
			}
			if req.Unclean {
				// The winner of an unclean election is not known in advance, because the controller chooses among the
				// live replicas.
				one.Leader = -1
			}
			elections = append(elections, one)
		}
	}
	if req.Unclean && !req.DryRun && len(elections) > 0 {
		if failed := cl.checkEmptyLeaders(ctx, details, elections); len(failed) > 0 {
			return nil, failed.fatalError()
		}
	}
	return &ElectionPlan{Plan: Plan[Election]{Items: elections}, unclean: req.Unclean, dryRun: req.DryRun}, nil
}

// ElectLeaders runs the leader elections in the plan and waits until the metadata shows the new leaders. If only some
// elections fail, it returns their errors as plan.Err().
func (cl *Client) ElectLeaders(ctx context.Context, plan *ElectionPlan) (err error) {
	defer convertError(&err)
	elections := plan.Items
	if plan.dryRun || len(elections) == 0 {
		return nil
	}
	how := kadm.ElectPreferredReplica
	if plan.unclean {
		how = kadm.ElectLiveReplica
	}
	set := kadm.TopicsSet{}
	for _, e := range elections {
		set.Add(e.Topic, e.Partition)
	}
	errs, err := cl.electLeaders(ctx, how, set)
	if err != nil {
		return err
	}

	elected := map[string]map[int32]bool{}
	for i := range elections {
		one := &elections[i]
		if err := errs[replicaKey{topic: one.Topic, partition: one.Partition}]; err != nil {
			one.Status = StatusFailed
			one.Error = errorText(err)
			one.Leader = one.Previous
			plan.failed.add(err, "elect a leader of %s-%d", one.Topic, one.Partition)
			continue
		}
		one.Status = "elected"
		if elected[one.Topic] == nil {
			elected[one.Topic] = map[int32]bool{}
		}
		elected[one.Topic][one.Partition] = true
	}
	// Wait until the brokers' metadata shows the new leaders, which happens shortly after the controller responds.
	if err := cl.awaitTopics(ctx, sorts.SortedKeys(elected), "led", func(details kadm.TopicDetails) bool {
		for i := range elections {
			one := &elections[i]
			p := details[one.Topic].Partitions[one.Partition]
			if elected[one.Topic][one.Partition] && (isOffline(p) || !plan.unclean && p.Leader != one.Leader) {
				return false
			}
			one.Leader = p.Leader
		}
		return true
	}); err != nil {
		return err
	}
	return plan.Err()
}

// checkEmptyLeaders returns an error for each partition in which an unclean election would lose all records. That
// happens if the elected replica is empty and another replica is not. Apache Kafka always elects the first live
// replica. The check is skipped if that replica is on a Moldau broker.
func (cl *Client) checkEmptyLeaders(
	ctx context.Context, details kadm.TopicDetails, elections []Election,
) (failed failures) {
	l := cl.readReplicaLogs(ctx)
	for _, e := range elections {
		var logs []kadm.DescribedLogDirPartition
		for _, broker := range details[e.Topic].Partitions[e.Partition].Replicas {
			if log, ok := l.current[replicaKey{e.Topic, e.Partition, broker}]; ok {
				logs = append(logs, log)
			}
		}
		if len(logs) == 0 || logs[0].Size > 0 || cl.isMoldau(ctx, logs[0].Broker) {
			continue
		}
		largest := slices.MaxFunc(logs, func(a, b kadm.DescribedLogDirPartition) int {
			return cmp.Compare(a.Size, b.Size)
		})
		if largest.Size > 0 {
			const hint = "make broker %d the first replica with 'moldau partitions move --plan FILE --no-wait', " +
				"and elect again"
			err := fmt.Errorf("broker %d would be elected with an empty log, while broker %d has %s",
				logs[0].Broker, largest.Broker, human.Bytes(largest.Size))
			failed.add(withHint(err, hint, largest.Broker), "elect a leader of %s-%d", e.Topic, e.Partition)
		}
	}
	return failed
}

// isMoldau reports whether the broker has a setting that only Moldau has.
func (cl *Client) isMoldau(ctx context.Context, broker int32) bool {
	r := ConfigResource{kmsg.ConfigResourceTypeBroker, fmt.Sprint(broker)}
	configs, _, _ := cl.describeConfigs(ctx, []string{"moldau.http.listener"}, r)
	return len(configs[r]) > 0
}

// electLeaders runs leader elections and returns the errors by partition. A partition that needs no election is not an
// error.
func (cl *Client) electLeaders(
	ctx context.Context, how kadm.ElectLeadersHow, set kadm.TopicsSet,
) (map[replicaKey]error, error) {
	results, err := cl.kadm.ElectLeaders(ctx, how, set)
	failed := map[replicaKey]error{}
	for _, partitions := range results {
		for _, r := range partitions {
			if r.Err != nil && !errors.Is(r.Err, kerr.ElectionNotNeeded) {
				failed[replicaKey{topic: r.Topic, partition: r.Partition}] = client.ExplainError(r.Err, r.ErrMessage)
			}
		}
	}
	return failed, err
}
