// Package admin lists, describes and resets streams applications, for the command line and the console.
//
// An application is a streams group (KIP-1071). A Go application also has a stored plan (package planstore). For a Java
// application, the package derives a plan from the group's topology, and takes the operators from the topology
// description if the coordinator has one. An empty classic group with a stored plan is an application too, because
// planstore.ClearTopology leaves such a group.
//
// The package uses only the Kafka protocol. It must not import the runtime, so that the moldau binary does not link a
// state store.
//
// In Apache Kafka: StreamsGroupCommand, StreamsResetter.
package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client"
	cluster "moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/streams/description"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/planstore"
)

// Client runs operations on streams applications. Its errors match the kinds of package client/admin.
type Client struct {
	Kafka *kgo.Client
	// Cluster must use the same connection as Kafka.
	Cluster *cluster.Client
	// MayRead, if not nil, reports whether the user may read a topic. The Client then does not request a plan that the
	// cluster would deny, because each refresh of the console would add a denial to the audit log.
	MayRead func(ctx context.Context, topic string) bool
}

// application is what the cluster knows about one application.
type application struct {
	name string
	// group is nil if the group was deleted or has expired, but the plan still exists.
	group *client.Group
	// derived is the plan that follows from the group's topology, and stored is the plan in the plan topic. Each is nil
	// if it does not exist or is hidden from the user.
	derived, stored *plan.Plan
	// described is the derived plan with the operators of the topology description. It is nil if there is no
	// description, or if the description is invalid or disagrees with the topology.
	described *plan.Plan
	// storedErr indicates that the plan topic has an invalid record, or that the user may not read it.
	storedErr error
}

func newApplication(g *client.Group) *application {
	a := &application{name: g.Group, group: g, derived: derivePlan(g)}
	if a.derived != nil && g.Description != nil {
		if p, err := description.ToPlan(*g.Description, a.derived); err == nil && haveSameTopics(p, a.derived) {
			a.described = p
		}
	}
	return a
}

// plan returns the most detailed plan that agrees with the group's topology, or nil if there is no plan at all.
func (a *application) plan() *plan.Plan {
	if a.derived == nil || a.stored != nil && haveSameTopics(a.stored, a.derived) {
		return a.stored
	}
	return cmp.Or(a.described, a.derived)
}

// topicSet holds the names of the topics that the user may describe.
type topicSet map[string]bool

func (c *Client) listTopics(ctx context.Context) (topicSet, error) {
	summaries, err := c.Cluster.ListTopics(ctx, cluster.ListTopicsRequest{MetadataOnly: true, Internal: true})
	topics := topicSet{}
	for _, t := range summaries {
		topics[t.Topic] = true
	}
	return topics, err
}

// find returns an application that has a plan, and the topics of the cluster.
func (c *Client) find(ctx context.Context, name string) (*application, topicSet, error) {
	topics, err := c.listTopics(ctx)
	if err != nil {
		return nil, nil, err
	}
	a := &application{name: name}
	groups, err := c.describeGroups(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	if len(groups) > 0 {
		a = newApplication(groups[0])
	}
	if err := c.readPlan(ctx, a, topics); err != nil {
		return nil, nil, err
	}
	switch {
	case a.plan() != nil:
		return a, topics, nil
	case errors.Is(a.storedErr, kerr.TopicAuthorizationFailed):
		return nil, nil, a.storedErr
	case a.group != nil:
		return nil, nil, failure(nil, fmt.Errorf("%s group %q has neither a topology nor a plan", a.group.Type, name),
			"an application has none between a reset and its next start, and a Java application needs "+
				"group.protocol=streams; 'moldau groups' is for groups of every type")
	}
	return nil, nil, failure(cluster.ErrNotFound, fmt.Errorf("there is no streams application %q", name),
		"'moldau streams list' lists them")
}

// Plan returns the most detailed plan of the application that uses a group, or nil if there is none. topics holds the
// topics that the user may describe. If the stored plan cannot be read, Plan returns the error together with the plan
// that follows from the group's topology.
func (c *Client) Plan(ctx context.Context, g *client.Group, topics map[string]bool) (*plan.Plan, error) {
	a := newApplication(g)
	err := c.readPlan(ctx, a, topics)
	return a.plan(), cmp.Or(err, a.storedErr)
}

// describeGroups returns those of the named groups that exist, with their members.
func (c *Client) describeGroups(ctx context.Context, names ...string) ([]*client.Group, error) {
	groups, err := c.Cluster.ListGroupMembers(ctx, cluster.GroupSelection{Selection: cluster.Selection{Names: names}})
	return groups, ignorePartial(err)
}

// readPlan sets a.stored or a.storedErr. It returns the errors that say nothing about the plan, such as a timeout.
func (c *Client) readPlan(ctx context.Context, a *application, topics topicSet) error {
	topic := planstore.Topic(a.name)
	switch {
	case !topics[topic]:
		return nil
	case c.MayRead != nil && !c.MayRead(ctx, topic):
		a.storedErr = fmt.Errorf("cannot read the topic %s: %w", topic, kerr.TopicAuthorizationFailed)
		return nil
	}
	var err error
	a.stored, err = planstore.Read(ctx, c.Kafka, a.name)
	if errors.Is(err, plan.ErrInvalid) || errors.Is(err, kerr.TopicAuthorizationFailed) {
		a.storedErr = err
		return nil
	}
	return err
}

// failure adds a hint and a kind to err. The kind is a sentinel such as cluster.ErrNotFound, or nil if none applies.
func failure(kind, err error, hint string) error {
	return &cluster.Error{Kind: kind, Hint: hint, Err: client.WithHint(err, "%s", hint)}
}

func ignorePartial(err error) error {
	if errors.Is(err, cluster.ErrPartial) {
		return nil
	}
	return err
}
