package consumer

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/group/modern"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/observed"
	"moldau.dev/moldau/internal/pattern"
)

const (
	// resolvingTimer runs while a regular expression is being resolved, for resolvingTimeout at most.
	resolvingTimer   = modern.OwnTimers
	resolvingTimeout = 10 * time.Second
	// minResolvedAge is how long an outcome lasts although topics come and go.
	minResolvedAge = time.Second
)

func checkRegex(regex string) error {
	if regex == "" {
		return nil
	}
	if _, err := pattern.Whole(regex); err != nil {
		return kafka.Errorf(kerr.InvalidRegularExpression, "SubscribedTopicRegex `%s` is not a valid regular expression: %s.", observed.Clip(regex), observed.Clip(err.Error()))
	}
	return nil
}

// Query is a regular expression to be resolved.
type Query struct {
	Group, Regex string
	image        *metadata.Image
}

// Query gives the member's regular expression if it is time to resolve it, or nil. If no Answer
// comes, it is given again later.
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
	if g.Env.Timers.Armed(g.Timer(resolvingTimer, m.Regex)) {
		return nil
	}
	g.SetTimer(resolvingTimer, m.Regex, now, resolvingTimeout)
	return &Query{g.ID, m.Regex, g.Env.Image}
}

// Resolve gives the topics whose whole name matches, and that are visible. It may take long, and
// touches no group; it gives up, with what it has, once it is not wanted.
func (q *Query) Resolve(visible func(topic string) bool, wanted func() bool) (topics []string) {
	matches, err := pattern.Whole(q.Regex)
	if err != nil {
		return nil // Only Kafka's RE2 has understood it.
	}
	for t := range q.image.Topics() {
		if !wanted() {
			break
		}
		if matches(t.Name) && visible(t.Name) {
			topics = append(topics, t.Name)
		}
	}
	return topics
}

// Answer stores what Resolve has given.
func (g *Group) Answer(now time.Time, q *Query, topics []string) {
	g.Env.Timers.Cancel(g.Timer(resolvingTimer, q.Regex)) // Without it one only asks again.
	old := g.resolved[q.Regex]
	if g.regexes[q.Regex] == 0 || old != nil && old.Version > q.image.Offset() && old.Version <= g.Env.Image.Offset() {
		return
	}
	g.Write(regexType, q.Regex, &Resolved{Topics: topics, Version: q.image.Offset(), Timestamp: now.UnixMilli()})
	// One that matches nothing may have replaced one that did: see update.
	leftOver := func(id string) bool { return g.Members[id].Regex == q.Regex && len(g.wanted(id)) < len(g.target(id)) }
	if !slices.Equal(old.topics(), topics) || g.Hash() != g.MetadataHash || old == nil && slices.ContainsFunc(g.MemberIDs(), leftOver) {
		g.bump(now, "a regular expression matches other topics")
	}
}

func (g *Group) dropUnused(regex string) {
	if regex != "" && g.regexes[regex] == 0 {
		g.Write(regexType, regex, nil)
	}
}
