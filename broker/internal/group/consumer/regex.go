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

// minResolvedAge is how long an outcome lasts although topics come and go.
const minResolvedAge = time.Second

func checkRegex(regex string) error {
	if regex == "" {
		return nil
	}
	if _, err := saferegexp.Whole(regex); err != nil {
		return kafka.Errorf(kerr.InvalidRegularExpression, "SubscribedTopicRegex `%s` is not a valid regular expression: %s.", observed.Clip(regex), observed.Clip(err.Error()))
	}
	return nil
}

// Query is a regular expression to be resolved.
type Query struct {
	Group, Regex string
	image        *metadata.Image
	// topics are those that were found before the one named next.
	topics []string
	next   string
}

// Query returns the member's regular expression if it is time to resolve it, or nil. It does so
// again and again until an Answer comes.
//
// Differs from Kafka: a regular expression is resolved with the rights of a member that subscribes to
// it, and a second after the last time if there are new topics. There it is any member, and ten seconds.
func (g *Group) Query(now time.Time, memberID string) *Query {
	m := g.Members[memberID]
	if m == nil || m.Regex == "" {
		return nil
	}
	if r := g.resolved[m.Regex]; r != nil {
		lasts := minResolvedAge
		if g.Env.SameTopicsSince(r.Version) {
			lasts = g.Env.Broker().GroupConsumerRegexRefreshInterval // Rights may have changed.
		}
		if now.Sub(time.UnixMilli(r.Timestamp)).Abs() < lasts {
			return nil
		}
	}
	return &Query{Group: g.ID, Regex: m.Regex, image: g.Env.Image}
}

// Resolve looks for the topics whose whole name matches, and that are visible. That may take long, and
// touches no group. After each topic it asks whether to pause; it goes on there with the next call.
func (q *Query) Resolve(visible func(topic string) bool, pause func() bool) (done bool) {
	matches, err := saferegexp.Whole(q.Regex) // Not kept: a program can take a megabyte.
	if err != nil {
		return true // Only Kafka's RE2 has understood it.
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

// Answer stores what Resolve has found.
func (g *Group) Answer(now time.Time, q *Query) {
	old := g.resolved[q.Regex]
	if g.regexes[q.Regex] == 0 || old != nil && old.Version > q.image.Offset() && old.Version <= g.Env.Image.Offset() {
		return
	}
	g.Write(regexType, q.Regex, &Resolved{Topics: q.topics, Version: q.image.Offset(), Timestamp: now.UnixMilli()})
	// One that matches nothing may have replaced one that did: see update.
	leftOver := func(id string) bool { return g.Members[id].Regex == q.Regex && len(g.wanted(id)) < len(g.target(id)) }
	if !slices.Equal(old.topics(), q.topics) || g.Hash() != g.MetadataHash || old == nil && slices.ContainsFunc(g.MemberIDs(), leftOver) {
		g.bump(now, "a regular expression matches other topics")
	}
}

func (g *Group) dropUnused(regex string) {
	if regex != "" && g.regexes[regex] == 0 {
		g.Write(regexType, regex, nil)
	}
}
