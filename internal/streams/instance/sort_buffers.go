package instance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/streams/plan"
)

// growSortBuffers handles an ErrTopicsMismatch. If the coordinator names the changelog of a sort buffer that has too
// few partitions, it adds them, and returns an error that is not fatal.
//
// A changelog needs one partition for each task. Unlike other stores, a sort buffer does not depend on the placement of
// the keys, so it stays valid when its input gets more partitions.
func (in *Instance) growSortBuffers(ctx context.Context, mismatch error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	isNamed := func(s plan.Store) bool { return strings.Contains(mismatch.Error(), s.Changelog) }
	isState := func(s plan.Store) bool { return !plan.IsSortBuffer(s.Name) }
	for _, sub := range in.topology.Plan.Subtopologies {
		sources, i := topicNames(sub.Topics(plan.Source)), slices.IndexFunc(sub.Stores, isNamed)
		if i < 0 || slices.ContainsFunc(sub.Stores, isState) || slices.ContainsFunc(sources, in.isInternal) {
			continue
		}
		changelog, tasks := sub.Stores[i].Changelog, 0
		topics, err := in.cluster.metadata(ctx, append(sources, changelog))
		if err != nil {
			return err
		}
		for _, source := range sources {
			tasks = max(tasks, len(topics[source].Leaders))
		}
		if has := len(topics[changelog].Leaders); has > tasks {
			return mismatch
		} else if has < tasks { // Otherwise another thread was faster.
			if err := in.cluster.growTopic(ctx, changelog, tasks); err != nil {
				return err
			}
		}
		return fmt.Errorf("changelog %s has grown to the %d partitions of its input", changelog, tasks)
	}
	return mismatch
}

// growTopic succeeds if the topic has at least the given number of partitions afterwards.
func (c *cluster) growTopic(ctx context.Context, topic string, partitions int) error {
	responses, err := c.admin.UpdatePartitions(ctx, partitions, topic)
	if err == nil {
		err = responses.Error()
	}
	if err == nil || errors.Is(err, kerr.InvalidPartitions) {
		return nil
	}
	//nolint:errorlint // A wrapped cause would add the general hint about permissions, which does not apply.
	failure := fmt.Errorf("an input has more partitions than its sort buffer, and adding them has failed: %v", err)
	if isFatal(err) {
		return fatal(client.WithHint(failure, "give topic %s %d partitions, or allow Alter on it", topic, partitions))
	}
	return failure
}

// warnAboutWaitingRecords must be called after the last commit of a session.
func (s *session) warnAboutWaitingRecords() {
	var partitions []string
	for _, owned := range s.tasks {
		for topic, offset := range owned.committed {
			if offset.HasWaitingRecords() {
				partitions = append(partitions, topicPartition{topic, owned.id.partition}.String())
			}
		}
	}
	if len(partitions) > 0 && !s.config.Managed {
		sorts.Sort(partitions)
		s.logger.Warn("Records remain in a sort buffer, although their offsets are committed",
			"partitions", strings.Join(partitions, ","),
			"hint", "the next instance processes them, unless it is a Java application or a version without that store")
	}
}

// reportAbandonedRecords reports the inputs whose waiting records this version has no store for. Their number is not
// known, so each input counts as one lost record.
func (t *ownedTask) reportAbandonedRecords() {
	for _, n := range t.session.topology.Plan.Subtopologies[t.id.subtopology].Nodes {
		if n.Kind == plan.Source && t.starts[n.Topic.Name].HasWaitingRecords() &&
			!slices.ContainsFunc(n.Stores, plan.IsSortBuffer) {
			problem := fmt.Errorf("records of %s were waiting in a sort buffer that this version lacks",
				topicPartition{n.Topic.Name, t.id.partition})
			t.session.logger.Error("Input records will not be processed", "error", problem,
				"hint", "to include them, process the input again")
			t.countLost(1, problem)
		}
	}
}
