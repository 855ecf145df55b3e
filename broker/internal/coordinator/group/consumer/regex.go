package consumer

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// minResolveInterval is the minimum time between two resolutions of a regular expression, even if topics are created or
// deleted.
const minResolveInterval = time.Second

func checkRegex(regex string) error {
	if regex == "" {
		return nil
	}
	if _, err := saferegexp.CompileFullMatch(regex); err != nil {
		return kafka.Errorf(kerr.InvalidRegularExpression,
			"SubscribedTopicRegex `%s` is not a valid regular expression: %s.",
			observed.Truncate(regex), observed.Truncate(err.Error()))
	}
	return nil
}

// Query is a request to find the topics that match a subscription's regular expression.
type Query struct {
	Group, Regex string
	image        *metadata.Image
	// topics holds the matches so far, and next is the topic name at which the search resumes.
	topics []string
	next   string
}

// Query returns a query for the member's regular expression if it is due to be resolved, and nil otherwise. It keeps
// returning queries until StoreResolved stores a result.
//
// Differs from Kafka: a subscription by regular expression is resolved with the permissions of a member that subscribes
// to it, and is refreshed after one second if there are new topics. Kafka uses the permissions of any member, and waits
// ten seconds.
func (g *Group) Query(now time.Time, memberID string) *Query {
	m := g.Members[memberID]
	if m == nil || m.Regex == "" {
		return nil
	}
	if r := g.resolved[m.Regex]; r != nil {
		validFor := minResolveInterval
		if g.Env.TopicsUnchangedSince(r.Version) {
			// Even without new topics, match the regular expression again periodically, because topic permissions may
			// have changed.
			validFor = g.Env.Broker().GroupConsumerRegexRefreshInterval
		}
		if now.Sub(time.UnixMilli(r.Timestamp)).Abs() < validFor {
			return nil
		}
	}
	return &Query{Group: g.ID, Regex: m.Regex, image: g.Env.Image}
}

// Resolve finds the topics whose entire name matches the regular expression and for which visible returns true. It can
// be slow and does not access the group.
//
// Resolve calls pause after each topic. If pause returns true and topics remain, Resolve returns false, and the next
// call resumes the search.
func (q *Query) Resolve(visible func(topic string) bool, pause func() bool) (done bool) {
	// The compiled expression is not cached, because it can take a megabyte.
	matches, err := saferegexp.CompileFullMatch(q.Regex)
	if err != nil {
		// Treat a regular expression that does not compile as matching no topics. A Kafka broker may have stored one
		// that only its RE2 engine supports.
		return true
	}
	paused := false
	for t := range q.image.TopicsFrom(q.next) {
		if paused {
			q.next = t.Name
			return false
		}
		if matches(t.Name) && visible(t.Name) {
			q.topics = append(q.topics, t.Name)
		}
		paused = pause()
	}
	return true
}

// StoreResolved stores the topics that a regular expression matched, and bumps the group epoch if they changed.
func (g *Group) StoreResolved(now time.Time, q *Query) {
	old := g.resolved[q.Regex]
	hasNewerResult := old != nil && old.Version > q.image.Offset() && old.Version <= g.Env.Image.Offset()
	if g.regexes[q.Regex] == 0 || hasNewerResult {
		return
	}
	g.Write(regexType, q.Regex, &ResolvedRegex{Topics: q.topics, Version: q.image.Offset(), Timestamp: now.UnixMilli()})
	// Bump the group epoch if a member's target includes topics that it no longer subscribes to. This happens when the
	// member switches to a regular expression that matches nothing.
	leftOver := func(id string) bool {
		return g.Members[id].Regex == q.Regex && len(g.subscribedTarget(id)) < len(g.target(id))
	}
	switch {
	case !slices.Equal(old.topics(), q.topics), g.Hash() != g.MetadataHash,
		old == nil && slices.ContainsFunc(g.MemberIDs(), leftOver):
		g.bumpEpoch(now, "the topics that match a regular expression have changed")
	}
}

func (g *Group) dropUnusedRegex(regex string) {
	if regex != "" && g.regexes[regex] == 0 {
		g.Write(regexType, regex, nil)
	}
}
