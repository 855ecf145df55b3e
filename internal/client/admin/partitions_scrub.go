package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension/scrubtag"
)

// DamagedReplica describes the damage in one segment file of a replica, and the state of its repair.
type DamagedReplica struct {
	Broker int32 `json:"broker"`
	scrubtag.Damage
}

// OffsetsText formats the affected offsets, for example as "17, 120-139".
func (d *DamagedReplica) OffsetsText() string { return scrubtag.FormatOffsets(d.Offsets) }

// DamagedReplicas returns the damage that the brokers have found and not repaired yet, sorted by topic, partition and
// broker. It requires the DESCRIBE permission on the cluster. Brokers that do not respond are partial failures. Brokers
// without a scrub, such as Apache Kafka's, report nothing.
func (cl *Client) DamagedReplicas(ctx context.Context) (_ []DamagedReplica, err error) {
	defer convertError(&err)
	brokers, err := cl.kadm.ListBrokers(ctx)
	if err != nil {
		return nil, err
	}
	statuses, failed := cl.askScrubbers(ctx, brokers.NodeIDs(), readScrubStatus)
	if len(failed) > 0 && len(failed) == len(brokers) {
		return nil, firstError(nil, failed)
	}
	return listDamage(statuses, func(s scrubtag.Status) []scrubtag.Damage { return s.Damaged }), failed.partialError()
}

// scrubPollInterval is the longest delay between two polls of a running scrub.
const scrubPollInterval = time.Second

// ScrubResult is the result of a scrub. Replicas and Bytes include the scrubs that other clients have requested at the
// same time.
type ScrubResult struct {
	// Replicas is the number of verified replicas, and Bytes is their size.
	Replicas int   `json:"replicas"`
	Bytes    int64 `json:"bytes"`
	// Repaired lists the damage that was repaired during the scrub, and Damaged lists the damage that remains.
	Repaired []DamagedReplica `json:"repaired"`
	Damaged  []DamagedReplica `json:"damaged"`
}

// Scrub makes the running brokers verify their replicas of the given topics, or of all topics if there are none. It
// waits until they have finished and have tried to repair the damage. It requires the ALTER and DESCRIBE permissions on
// the cluster. Brokers that do not respond, restart meanwhile or have no scrub are partial failures.
func (cl *Client) Scrub(ctx context.Context, topics []string) (result ScrubResult, err error) {
	defer convertError(&err)
	if len(topics) > 0 {
		if _, failed, _, err := cl.selectTopics(ctx, Selection{Names: topics}); err != nil || len(failed) > 0 {
			return result, firstError(err, failed)
		}
	}
	started, failed, err := cl.startScrubs(ctx, topics)
	if err != nil {
		return result, err
	}
	ended, lost, err := cl.awaitScrubs(ctx, started)
	if err != nil {
		return result, err
	}
	for id, status := range ended {
		result.Replicas += status.Requested.ReplicasDone
		result.Bytes += status.Requested.BytesDone
		isUnrelated := func(d scrubtag.Damage) bool { return excludes(topics, d.Topic) }
		status.Damaged = slices.DeleteFunc(status.Damaged, isUnrelated)
		status.Repaired = slices.DeleteFunc(status.Repaired, func(d scrubtag.Damage) bool {
			return isUnrelated(d) || slices.ContainsFunc(started[id].Repaired, func(earlier scrubtag.Damage) bool {
				return earlier.File == d.File && earlier.FoundAt.Equal(d.FoundAt)
			})
		})
		ended[id] = status
	}
	result.Repaired = listDamage(ended, func(s scrubtag.Status) []scrubtag.Damage { return s.Repaired })
	result.Damaged = listDamage(ended, func(s scrubtag.Status) []scrubtag.Damage { return s.Damaged })
	failed = append(failed, lost...)
	return result, failed.partialError()
}

// startScrubs starts a scrub on all running brokers. It returns an error if none has started one.
func (cl *Client) startScrubs(ctx context.Context, topics []string) (map[int32]scrubtag.Status, failures, error) {
	brokers, err := cl.kadm.ListBrokers(ctx)
	if err != nil {
		return nil, nil, err
	}
	start := func(ctx context.Context, broker kmsg.Requestor) (*kmsg.Tags, error) {
		req := kmsg.NewPtrAlterReplicaLogDirsRequest()
		scrubtag.Put(&req.UnknownTags, scrubtag.Start{Topics: topics})
		resp, err := req.RequestWith(ctx, broker)
		if err != nil {
			return nil, err
		}
		if _, ok := scrubtag.Get[scrubtag.Status](&resp.UnknownTags); !ok {
			// The response has no error code of its own, so it cannot tell these two causes apart.
			return nil, withHint(errors.New("the broker has not started a scrub"),
				"a scrub needs the Alter permission on the cluster, and Moldau 0.2 or later")
		}
		return &resp.UnknownTags, nil
	}
	started, failed := cl.askScrubbers(ctx, brokers.NodeIDs(), start)
	if len(started) == 0 {
		return nil, nil, firstError(nil, failed)
	}
	return started, failed, nil
}

// awaitScrubs polls the brokers until their scrubs have ended, and returns the last status of each.
func (cl *Client) awaitScrubs(
	ctx context.Context, started map[int32]scrubtag.Status,
) (statuses map[int32]scrubtag.Status, failed failures, err error) {
	defer cl.progressDone()
	statuses = maps.Clone(started)
	for delay := pollInterval; ; delay = min(2*delay, scrubPollInterval) {
		var running []int32
		var done, total int64
		for id, status := range statuses {
			done += status.Requested.BytesDone
			total += status.Requested.Bytes
			if status.Requested.Running {
				running = append(running, id)
			}
		}
		if len(running) == 0 {
			return statuses, failed, nil
		}
		cl.progressf("verified %s of %s", human.Bytes(done), human.Bytes(total))
		if err := pause.For(ctx, delay); err != nil {
			return nil, nil, err
		}
		current, lost := cl.askScrubbers(ctx, running, readScrubStatus)
		failed = append(failed, lost...)
		for _, id := range running {
			status, ok := current[id]
			if ok && status.Requested.Replicas == 0 && started[id].Requested.Replicas > 0 {
				failed.add(errors.New("the broker has restarted before it finished"), "scrub of broker %d", id)
			}
			statuses[id] = status
			if !ok {
				delete(statuses, id)
			}
		}
	}
}

// askScrubbers calls ask for all given brokers concurrently. The result has no entry for a broker that does not support
// scrubbing.
func (cl *Client) askScrubbers(
	ctx context.Context, brokers []int32, ask func(context.Context, kmsg.Requestor) (*kmsg.Tags, error),
) (statuses map[int32]scrubtag.Status, failed failures) {
	tags := make([]*kmsg.Tags, len(brokers))
	errs := make([]error, len(brokers))
	var wg sync.WaitGroup
	for i, id := range brokers {
		wg.Go(func() { tags[i], errs[i] = ask(ctx, cl.kgo.Broker(int(id))) })
	}
	wg.Wait()
	statuses = map[int32]scrubtag.Status{}
	for i, id := range brokers {
		if errs[i] != nil {
			failed.add(client.ExplainError(errs[i], ""), "scrub of broker %d", id)
		} else if status, ok := scrubtag.Get[scrubtag.Status](tags[i]); ok {
			statuses[id] = status
		}
	}
	return statuses, failed
}

// readScrubStatus returns the tagged fields that hold a broker's scrubtag.Status.
func readScrubStatus(ctx context.Context, broker kmsg.Requestor) (*kmsg.Tags, error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{}
	scrubtag.Put(&req.UnknownTags, scrubtag.Query{})
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	return &resp.UnknownTags, kerr.ErrorForCode(resp.ErrorCode)
}

// listDamage returns the selected damage of all brokers, sorted by topic, partition, broker and file.
func listDamage(statuses map[int32]scrubtag.Status, selected func(scrubtag.Status) []scrubtag.Damage) []DamagedReplica {
	all := []DamagedReplica{}
	for broker, status := range statuses {
		for _, d := range selected(status) {
			all = append(all, DamagedReplica{Broker: broker, Damage: d})
		}
	}
	sorts.SortFunc(all, func(a, b DamagedReplica) int {
		return cmp.Or(comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition),
			cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.File, b.File))
	})
	return all
}
