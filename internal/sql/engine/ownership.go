package engine

import (
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// All users share one namespace, and any user can declare any free name for a topic of their own. The checks in this
// file keep such a claim from deciding where the script of a more privileged user reads, writes or deletes.

// checkClaimedName rejects a CREATE statement that would silently adopt a definition that the user did not mean.
//
// Differs from ksqlDB: IF NOT EXISTS fails if the existing stream, table or type belongs to another user, or if the
// statement names another topic. The rest of a script could otherwise write to a topic of that user.
func (p *proposal) checkClaimedName(statement syntax.Statement) error {
	switch s := statement.(type) {
	case *syntax.CreateSource:
		return p.checkExistingSource(s.Name.Name, s.With)
	case *syntax.CreateAs:
		return p.checkExistingSource(s.Name.Name, s.With)
	case *syntax.CreateType:
		if t := p.state.Types[s.Name.Name]; t != nil && t.Owner != p.call.user.Principal {
			return errClaimed(t.Name, t.Owner)
		}
	}
	return nil
}

func (p *proposal) checkExistingSource(name string, with []syntax.Property) error {
	old := p.state.Sources[name]
	if old == nil || !p.call.maySeeSource(old) {
		return nil // newSource reports that the name is taken.
	}
	var topic string
	for _, property := range with {
		if strings.EqualFold(property.Name, "KAFKA_TOPIC") {
			topic = property.Value.Value
		}
	}
	isSkipped, isForeign := p.change.Source == nil, old.Owner != p.call.user.Principal
	switch {
	case isSkipped && isForeign:
		return errClaimed(name, old.Owner)
	case isSkipped && topic != "" && topic != old.Topic:
		return types.ErrConflict.Errorf("%s already exists with another topic, which is %s", name, old.Topic).
			WithHint("choose another name, or drop it first")
	case isForeign && topic == "" && old.Topic != name && p.call.mayManage(p.call.ctx, old.Owner):
		return types.ErrConflict.Errorf("%s belongs to %s, who has chosen its topic %s", name, old.Owner, old.Topic).
			WithHint("to write to that topic, name it in WITH (KAFKA_TOPIC='...')")
	}
	return nil
}

func errClaimed(name, owner string) error {
	return types.ErrConflict.Errorf("%s already exists, and belongs to %s", name, owner).
		WithHint("choose another name, or check the existing definition and leave out this statement")
}

func isNamedAfterTopic(s *catalog.Source) bool { return strings.EqualFold(s.Name, s.Topic) }

// checkHiddenTopic rejects a new source whose name is that of another topic, unless the user may write to that topic.
// Queries that name the topic would get the rows of the source instead; see planner.Planner.Resolve.
func (p *proposal) checkHiddenTopic(s *catalog.Source) error {
	topic, err := p.call.findHiddenTopic(s, p.call.access)
	if topic == "" {
		return err
	}
	return types.ErrConflict.Errorf("the name %s is taken", s.Name).
		WithHint("choose another name. The name of a topic needs the permission Write on that topic")
}

// checkResolved rejects the use of another user's source that hides a topic. checkHiddenTopic lets such a source pass
// if its owner may not know about the topic, or if the topic is created later.
func (c userCatalog) checkResolved(s *catalog.Source) error {
	owner := c.state.Sources[s.Name].Owner
	if owner == c.call.user.Principal || isNamedAfterTopic(s) {
		return nil
	}
	topic, err := c.call.findHiddenTopic(s, c.call.engine.accessOf(api.User{Principal: owner}))
	if topic == "" {
		return err
	}
	return types.ErrConflict.Errorf("%s is ambiguous: there is a topic %s, but %s has declared the name for topic %s",
		s.Name, topic, owner, s.Topic).WithHint("declare the topic that you mean under another name")
}

// findHiddenTopic returns another topic with the name of a source, which the user may describe and the source's owner
// may not write. It returns "" if there is none. The ACLs of a deleted owner still count, because the owner has
// declared the source with them.
func (c *call) findHiddenTopic(s *catalog.Source, owner access) (string, error) {
	for _, topic := range slices.Compact([]string{s.Name, strings.ToLower(s.Name)}) {
		if topic == s.Topic || kafka.ValidateTopicName(topic) != nil || !c.mayDescribe(c.ctx, topic) ||
			owner.has(c.ctx, topicPermission(kmsg.ACLOperationWrite, topic)) {
			continue
		}
		_, exists, err := c.engine.cluster.describeTopic(c.ctx, topic)
		if err != nil {
			return "", err
		}
		if exists {
			return topic, nil
		}
	}
	return "", nil
}

// checkDeletionOfForeignTopic rejects DELETE TOPIC if the source's owner has chosen a topic that the owner may not
// delete, and the statement does not show which topic that is.
func (p *proposal) checkDeletionOfForeignTopic(s *definitions.Source) error {
	owner := p.call.engine.accessOf(api.User{Principal: s.Owner})
	if s.Owner == p.call.user.Principal || isNamedAfterTopic(s.Source) ||
		owner.has(p.call.ctx, topicPermission(kmsg.ACLOperationDelete, s.Topic)) {
		return nil
	}
	return types.ErrConflict.Errorf("%s belongs to %s, who may not delete its topic %s", s.Name, s.Owner, s.Topic).
		WithHint("leave out DELETE TOPIC. If you do mean that topic, delete it with 'moldau topics delete'")
}

// takeOver runs ALTER QUERY OWNER TO CURRENT_USER.
func (c *call) takeOver(s *syntax.AlterQueryOwner) (*api.Result, error) {
	var records []definitions.Record
	err := c.engine.definitions.Change(c.ctx, func(state *definitions.State) ([]definitions.Record, error) {
		q, err := c.findQuery(state, s.QueryID)
		if err == nil {
			err = c.checkTakeOver(state, q)
		}
		if err != nil {
			return nil, err
		}
		records = state.Transfer(*q, c.user.Principal, c.user.KnownAtMs)
		return records, nil
	})
	if err != nil {
		return nil, err
	}
	result := &api.Result{Message: "The query now runs as " + c.user.Principal}
	if len(records) > 1 {
		result.Message += ", who now also owns its stream or table"
	}
	c.settle(records, result)
	return result, nil
}

func (c *call) checkTakeOver(state *definitions.State, q *definitions.Query) error {
	if err := c.requireOwner(c.ctx, q.ID, q.Owner); err != nil {
		return err
	}
	for _, v := range q.Versions() {
		g, err := c.grantVersion(c.ctx, v)
		if err != nil {
			return err
		}
		// The readers of the sink could otherwise start to see the fields that were hidden from the creator.
		for topic, mask := range g.masks {
			if !reflect.DeepEqual(mask, c.config.Host.Mask(v.Creator, topic)) {
				return types.ErrConflict.Errorf("%s has other field masks for topic %s than you", v.Creator, topic).
					WithHint("let a user with the same masks take the query over, or terminate it and create a new one")
			}
		}
	}
	if q.Owner == c.user.Principal {
		return nil
	}
	return c.checkQueryLimit(state, c.user.Principal)
}

func (c *call) checkQueryLimit(state *definitions.State, owner string) error {
	if _, n := state.Owned(owner); n >= c.config.Limits.PersistentQueries {
		return types.ErrLimit.Errorf("%s has reached the limit of %d persistent queries",
			owner, c.config.Limits.PersistentQueries).WithHint("terminate those that are no longer needed")
	}
	return nil
}
