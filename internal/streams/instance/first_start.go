package instance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/planstore"
	"moldau.dev/moldau/internal/streams/task"
)

// A missing offset can mean a first start, a new partition or a loss. This file tells these apart with facts that are
// stored outside the group: in the plan, or by the owner of a Managed application.

// ErrOffsetsLost means that the group of an application was deleted or has expired, and that an operator must decide.
//
// Differs from Kafka: an application of package streams stops if its group has expired or was deleted. Kafka Streams
// processes its input again, or skips it.
var ErrOffsetsLost = errors.New("the application has run before, but has no committed offsets")

// checkGroupExists must be called before each join, which would create the group again.
func (d *deployment) checkGroupExists(ctx context.Context, c *cluster) error {
	config := d.instance.config
	if !d.hasStoredPlan && (config.HasJoined == nil || !config.HasJoined()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if group, err := describeGroup(ctx, c); err != nil || group.Topology != nil {
		return err
	}
	// A reset leaves offsets without a topology.
	offsets, err := c.admin.FetchOffsets(ctx, c.group)
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return fmt.Errorf("fetch the committed offsets: %w", err)
	} else if len(offsets) > 0 {
		return nil
	}
	if d.hasStoredPlan {
		// Another instance may have had a task since this one read the plan.
		if stored, err := planstore.Read(ctx, c.client, c.group); err != nil || stored != nil && stored.AwaitsInput {
			return err
		}
	}
	err = fmt.Errorf("%w, because group %s was deleted or has expired", ErrOffsetsLost, c.group)
	if config.AllowStateLoss {
		d.instance.logger.Error("The input is read again, because AllowStateLoss is set", "error", err)
		return nil
	}
	return fatal(client.WithHint(err, "choose the offsets with 'moldau groups reset %[1]s'; to process the input "+
		"again, run 'moldau streams reset %[1]s', or start once with AllowStateLoss to keep the state", c.group))
}

// lacksInput reports whether an input topic is missing. The group then gets no offsets, so the broker deletes it soon
// after its last member has left.
func lacksInput(ctx context.Context, in *Instance) (bool, error) {
	var inputs []string
	for _, sub := range in.topology.Plan.Subtopologies {
		inputs = append(inputs, slices.DeleteFunc(topicNames(sub.Topics(plan.Source)), in.isInternal)...)
	}
	found, err := in.cluster.metadata(ctx, inputs)
	return slices.ContainsFunc(inputs, func(topic string) bool { return found[topic].Leaders == nil }), err
}

// noteFirstTask clears AwaitsInput in the stored plan. It must be called before a task starts.
func (d *deployment) noteFirstTask(ctx context.Context, c *cluster) error {
	in := d.instance
	if !in.deployed.Load().AwaitsInput {
		return nil
	}
	d.joining <- struct{}{}
	defer func() { <-d.joining }()
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	// The stored plan may belong to a later version.
	stored, err := planstore.Read(ctx, c.client, c.group)
	if err == nil && stored != nil && stored.AwaitsInput {
		stored.AwaitsInput = false
		err = planstore.Write(ctx, in.cluster.client, stored, in.config.ReplicationFactor)
	}
	if err == nil {
		d.plan = new(*d.plan)
		d.plan.AwaitsInput = false
		in.deployed.Store(d.plan)
	}
	return err
}

// chooseStarts returns plan.Plan.Starts for StartAtEnd. Only an input stream that the running version does not read
// starts at its current end. running may be nil.
func chooseStarts(ctx context.Context, in *Instance, running *plan.Plan) (map[string]plan.Start, error) {
	starts, added := map[string]plan.Start{}, []string(nil)
	for i, sub := range in.topology.Plan.Subtopologies {
		for _, topic := range topicNames(sub.Topics(plan.Source)) {
			reads := func(s plan.Subtopology) bool { return slices.Contains(topicNames(s.Topics(plan.Source)), topic) }
			switch {
			case !in.topology.Subtopologies[i].ReadsAsStream(topic):
			case running == nil || !slices.ContainsFunc(running.Subtopologies, reads):
				added = append(added, topic)
			case running.Starts[topic].TopicID != nil:
				starts[topic] = running.Starts[topic]
			}
		}
	}
	topics, err := in.cluster.metadata(ctx, added)
	if err != nil {
		return nil, err
	}
	ends, err := in.cluster.listOffsets(ctx, topics, latestOffset, partitionsOf(topics))
	if err != nil {
		return nil, err
	}
	for name, topic := range topics {
		start := plan.Start{TopicID: topic.ID[:]}
		for partition := range topic.Leaders {
			tp := topicPartition{name, int32(partition)}
			end, ok := ends[tp]
			if !ok {
				return nil, fmt.Errorf("find the end of %s: %w", tp, kerr.LeaderNotAvailable)
			}
			start.Offsets = append(start.Offsets, end)
		}
		starts[name] = start
	}
	return starts, nil
}

// firstOffset returns the offset for a partition without a committed one, and reports whether there is such an offset.
func (in *Instance) firstOffset(tp topicPartition, topicID [16]byte) (task.Offset, bool) {
	if choose := in.config.StartOffset; choose != nil {
		return choose(tp.topic, topicID, tp.partition)
	}
	start := in.deployed.Load().Starts[tp.topic]
	if !bytes.Equal(start.TopicID, topicID[:]) || int(tp.partition) >= len(start.Offsets) {
		return task.Offset{}, false
	}
	return task.Offset{Next: start.Offsets[tp.partition]}, true
}
