package admin

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	cluster "moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/planstore"
)

// Reset lists the changes of a reset. PlanReset creates it, and Apply updates the statuses in place.
type Reset struct {
	Application string `json:"application"`
	// Offsets holds the new offsets of the input topics.
	Offsets []cluster.MovedOffset `json:"offsets"`
	// Topics holds the internal topics, followed by the plan topic if the application has one.
	Topics []cluster.DeletedTopic `json:"topics"`
	// Topology is "would be cleared", "cleared", or "none" if the group has no topology.
	Topology string `json:"topology"`
	// Notes holds sentences about topics and records that the reset leaves alone.
	Notes []string `json:"notes"`

	// group is the group to which Offsets and repartitionOffsets belong.
	group              *client.Group
	repartitionOffsets []cluster.DeletedOffset
}

const noTopology = "none"

// PlanReset returns the changes that make an application process its input again with empty state. It does not change
// the cluster. It fails with ErrGroupNotEmpty while the application has instances.
//
// The input offsets move to the target and lose their metadata, which holds the stream time. If target is nil, only the
// group's topology is cleared, and offsets, state and plan are kept.
func (c *Client) PlanReset(ctx context.Context, name string, target cluster.ResetTarget) (*Reset, error) {
	a, topics, err := c.find(ctx, name)
	if err != nil {
		return nil, err
	}
	if err := checkStopped(a.group); err != nil {
		return nil, err
	}
	r := &Reset{
		Application: name, Topology: noTopology, group: a.group,
		Offsets: []cluster.MovedOffset{}, Topics: []cluster.DeletedTopic{}, Notes: []string{},
	}
	if a.derived != nil {
		r.Topology = "would be cleared"
	}
	switch {
	case target == nil && a.group == nil:
		return r, nil
	case target == nil:
		committed, err := c.Cluster.CommittedOffsets(ctx, a.group)
		r.Notes = append(r.Notes, waitingNotes(committed)...)
		return r, err
	case errors.Is(a.storedErr, plan.ErrInvalid):
		r.notef("Topic %s is kept, because it holds no valid plan.", planstore.Topic(name))
	case a.storedErr != nil:
		return nil, a.storedErr
	}
	if err := c.planTopics(ctx, r, a, topics); err != nil {
		return nil, err
	}
	if err := c.planRepartitionOffsets(ctx, r); err != nil {
		return nil, err
	}
	return r, c.planInputOffsets(ctx, r, a.plan(), topics, target)
}

func (r *Reset) notef(format string, args ...any) {
	r.Notes = append(r.Notes, plan.Printable(fmt.Sprintf(format, args...)))
}

// checkStopped returns an error if g, which may be nil, has members.
func checkStopped(g *client.Group) error {
	if g == nil || len(g.Members) == 0 {
		return nil
	}
	err := fmt.Errorf("reset application %q: its group is %s with %s", g.Group, g.State,
		human.Count(len(g.Members), "member"))
	return failure(cluster.ErrGroupNotEmpty, err, fmt.Sprintf(
		"stop all instances first; 'moldau streams describe %s' shows them and their hosts.\n"+
			"An instance that stopped without leaving the group is removed after its session timeout",
		human.ShellQuote(g.Group)))
}

// planTopics sets r.Topics to the existing internal topics of the topology, the stored plan and earlier plans.
//
// Differs from Kafka: 'moldau streams reset' deletes only the internal topics that the application's topology or plan
// names. kafka-streams-application-reset deletes the topics whose names start with the application ID and look
// internal, so resetting "orders" also deletes the state of an application called "orders-v2".
func (c *Client) planTopics(ctx context.Context, r *Reset, a *application, topics topicSet) error {
	var candidates []string
	for _, p := range []*plan.Plan{a.derived, a.stored} {
		if p != nil {
			candidates = slices.Concat(candidates, p.InternalTopics(), p.Retired)
		}
	}
	foreign, err := c.foreignTopics(ctx, a, topics)
	if err != nil {
		return err
	}
	var names []string
	for _, topic := range slices.Compact(sorts.Sorted(slices.Values(candidates))) {
		switch {
		case !topics[topic]:
		case !isInternalName(a.name, topic):
			r.notef("Topic %s is kept, because its name is not that of an internal topic of this application.", topic)
		case foreign[topic] != "":
			r.notef("Topic %s is kept, because it is %s.", topic, foreign[topic])
		default:
			names = append(names, topic)
		}
	}
	if err := c.checkOwnership(ctx, a.name, names, topics); err != nil {
		return err
	}
	if err := c.addTopics(ctx, r, names...); err != nil || a.stored == nil {
		return err
	}
	return c.addTopics(ctx, r, planstore.Topic(a.name))
}

// internalSuffix matches what follows the application ID in the name of an internal topic. The endings with
// "subscription" are those of Java's foreign-key joins.
var internalSuffix = regexp.MustCompile(
	`^-.+-(changelog|repartition|(?i:subscription-(registration|response))(-\d+)?-topic)$`)

// isInternalName reports whether Kafka Streams could give an internal topic of the application this name.
func isInternalName(application, topic string) bool {
	suffix, ok := strings.CutPrefix(topic, application)
	return ok && internalSuffix.MatchString(suffix)
}

// checkOwnership fails if one of the names also fits an application with a longer ID that has a group or a plan topic.
// That application's topology may be unknown, for example with the classic protocol. Keeping the topic would not be
// safe either, because the application would then process its input again with its old state.
func (c *Client) checkOwnership(ctx context.Context, application string, names []string, topics topicSet) error {
	groups, err := c.Cluster.ListGroups(ctx,
		cluster.ListGroupsRequest{Patterns: []string{regexp.QuoteMeta(application) + "-.*"}, NamesOnly: true})
	if err != nil {
		return err
	}
	hasGroup := map[string]bool{}
	for _, g := range groups {
		hasGroup[g.Group] = true
	}
	for _, topic := range names {
		for end := len(application) + 1; end < len(topic); end++ {
			other := topic[:end]
			if (hasGroup[other] || topics[planstore.Topic(other)]) && isInternalName(other, topic) {
				err := fmt.Errorf("reset application %q: topic %s may belong to %q", application, topic, other)
				return failure(nil, err, fmt.Sprintf("if you are sure that it belongs to %s, "+
					"run 'moldau topics delete %s', and then repeat the reset", application, topic))
			}
		}
	}
	return nil
}

// foreignTopics returns the topics that a reset must not delete even if a plan or topology calls them internal. Each
// value completes the sentence "The topic is". Clients write plans and topologies, so neither is trusted.
func (c *Client) foreignTopics(ctx context.Context, a *application, topics topicSet) (map[string]string, error) {
	foreign := map[string]string{}
	others, err := c.findAll(ctx, overlappingIDs(a.name), topics)
	if err != nil {
		return nil, err
	}
	for _, other := range others {
		if p := other.plan(); p != nil {
			for _, topic := range p.InternalTopics() {
				foreign[topic] = "an internal topic of application " + other.name
			}
		}
	}
	p := a.plan()
	for _, t := range slices.Concat(topicsOf(p, plan.Source), topicsOf(p, plan.Sink)) {
		if !t.Repartition {
			foreign[t.Name] = "an input or output topic"
		}
	}
	for _, global := range p.Globals {
		foreign[global.Changelog] = "the source of a global table"
	}
	return foreign, nil
}

// overlappingIDs returns patterns for the other application IDs whose internal topics can have the same names as those
// of an application. For "a-b", these are "a" and all IDs that start with "a-b-".
func overlappingIDs(application string) []string {
	patterns := []string{regexp.QuoteMeta(application) + "-.*"}
	for i, r := range application {
		if r == '-' {
			patterns = append(patterns, regexp.QuoteMeta(application[:i]))
		}
	}
	return patterns
}

func (c *Client) addTopics(ctx context.Context, r *Reset, names ...string) error {
	deletion, err := c.Cluster.PlanDeleteTopics(ctx,
		cluster.DeleteTopicsRequest{Selection: cluster.Selection{Names: names}, IfExists: true})
	if err == nil {
		r.Topics = append(r.Topics, deletion.Items...)
	}
	return err
}

// planRepartitionOffsets selects the offsets of the topics that will be deleted. The coordinator also removes them, but
// only some time after the deletion.
func (c *Client) planRepartitionOffsets(ctx context.Context, r *Reset) error {
	if r.group == nil {
		return nil
	}
	committed, err := c.Cluster.CommittedOffsets(ctx, r.group)
	for _, t := range r.Topics {
		for partition := range committed[t.Topic] {
			r.repartitionOffsets = append(r.repartitionOffsets,
				cluster.DeletedOffset{Topic: t.Topic, Partition: partition})
		}
	}
	return err
}

func (c *Client) planInputOffsets(
	ctx context.Context, r *Reset, p *plan.Plan, topics topicSet, target cluster.ResetTarget,
) error {
	inputs := map[string][]int32{}
	for _, t := range topicsOf(p, plan.Source) {
		switch {
		case t.Repartition:
		case topics[t.Name]:
			inputs[t.Name] = nil
		default:
			r.notef("Input topic %s does not exist, or you may not describe it.", t.Name)
		}
	}
	if len(inputs) == 0 {
		return nil
	}
	moves, err := c.Cluster.PlanResetOffsets(ctx,
		cluster.ResetOffsetsRequest{Group: r.Application, Topics: inputs, Target: target})
	if err == nil {
		r.Offsets, r.group = moves.Items, moves.Group
	}
	return err
}

// Apply carries out a reset, and stops at the first step that fails. It checks again that the application has no
// instances, but it cannot keep an instance from starting while it runs.
//
// The topology and the plan are the only record of the internal topics, so they are removed last. After an interruption
// at any point, PlanReset therefore finds the remaining work.
func (c *Client) Apply(ctx context.Context, r *Reset) error {
	groups, err := c.describeGroups(ctx, r.Application)
	if err != nil {
		return err
	}
	for _, g := range groups {
		if err := checkStopped(g); err != nil {
			return err
		}
	}
	internal := len(r.Topics)
	if internal > 0 && r.Topics[internal-1].Topic == planstore.Topic(r.Application) {
		internal--
	}
	if err := c.deleteRepartitionOffsets(ctx, r); err != nil {
		return err
	}
	if err := c.deleteTopics(ctx, r.Topics[:internal]); err != nil {
		return err
	}
	if len(r.Offsets) > 0 {
		if err := c.Cluster.ResetOffsets(ctx, offsetPlan(r.group, r.Offsets)); err != nil {
			return err
		}
	}
	if r.Topology != noTopology {
		if err := planstore.ClearTopology(ctx, c.Kafka, r.Application); err != nil {
			return err
		}
		r.Topology = "cleared"
	}
	return c.deleteTopics(ctx, r.Topics[internal:])
}

func (c *Client) deleteRepartitionOffsets(ctx context.Context, r *Reset) error {
	if len(r.repartitionOffsets) == 0 {
		return nil
	}
	err := c.Cluster.DeleteOffsets(ctx, offsetPlan(r.group, r.repartitionOffsets))
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil // The group has expired in the meantime.
	}
	return err
}

func (c *Client) deleteTopics(ctx context.Context, topics []cluster.DeletedTopic) error {
	return c.Cluster.DeleteTopics(ctx, &cluster.Plan[cluster.DeletedTopic]{Items: topics})
}

func offsetPlan[T any](g *client.Group, items []T) *cluster.OffsetPlan[T] {
	return &cluster.OffsetPlan[T]{Plan: cluster.Plan[T]{Items: items}, Group: g}
}
