package audit

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
)

// maxRepeating bounds the events whose repeats are counted. Others are written each time.
const maxRepeating = 10_000

// maxRefusals bounds those of them that are refusals of one source; its further ones are counted
// together. Else who has no right at all could push all that has happened out of file and topic.
const maxRefusals = 100

// Trail is the audit trail of one node. It is safe for concurrent use and never waits for I/O.
// A nil Trail records no logins and no decisions.
type Trail struct {
	// File and Topic take the lines for moldau.audit.file and .topic; nil if that is not set.
	File, Topic *Outlet

	node     kafka.NodeID
	settings config.AuthorizerSettings
	outlets  []*Outlet

	mu sync.Mutex // Guards the fields below and what they point to; leaf lock.
	// repeats counts how often an event has happened since its last line.
	repeats map[event]*int64
	// refusals counts those in repeats, by event.source.
	refusals map[event]int
}

// New returns the trail that the settings ask for, nil if none.
func New(b *config.Broker, logger *slog.Logger) *Trail {
	t := &Trail{node: b.NodeID, settings: b.AuthorizerSettings, repeats: map[event]*int64{}, refusals: map[event]int{}}
	if b.AuditFile != "" {
		t.File = t.newOutlet("file", logger)
	}
	if b.AuditTopic != "" && b.IsBroker {
		t.Topic = t.newOutlet("topic", logger)
	}
	if t.outlets == nil {
		return nil
	}
	return t
}

// Outlets returns those that there are. The slice is shared.
func (t *Trail) Outlets() []*Outlet { return t.outlets }

// Login records a login by the mechanism origin.Via, which has failed if err is not nil. Then the
// principal is who the client claimed to be, if anybody.
func (t *Trail) Login(origin Origin, err error) {
	if !t.wants(kindLogin) || err == nil && slices.Contains(t.settings.AuditExcludePrincipals, origin.Principal) {
		return
	}
	e := event{Origin: origin, kind: kindLogin, decision: acl.Decision{Allowed: err == nil}}
	if err != nil {
		e.failure = err.Error()
	}
	t.record(e)
}

// Decision records what the authorizer has decided. A repeat allocates nothing.
func (t *Trail) Decision(origin Origin, action acl.Action, d acl.Decision) {
	kind := kindAllowed
	switch op := action.Operation; {
	case !d.Allowed:
		kind = kindDenied
	case op == kmsg.ACLOperationClusterAction:
		kind = kindCluster
	case op == kmsg.ACLOperationDescribe || op == kmsg.ACLOperationDescribeConfigs:
		kind = kindDescribe
	}
	if t.wants(kind) && (!d.Allowed || t.wantsAllowed(origin, action, d)) {
		t.record(event{Origin: origin, kind: kind, action: acl.Action{Operation: action.Operation, Resource: action.Resource}, decision: d})
	}
}

func (t *Trail) wants(kind string) bool {
	return t != nil && slices.Contains(t.settings.AuditEvents, kind)
}

func (t *Trail) wantsAllowed(origin Origin, action acl.Action, d acl.Decision) bool {
	s, name := &t.settings, action.Resource.Name
	// To record that the trail is written would never end.
	own := origin.ClientID == ClientID && name == s.AuditTopic && action.Operation == kmsg.ACLOperationWrite &&
		(d.Reason == acl.SuperUser || d.Reason == acl.NoAuthorizer)
	return !own && !slices.Contains(s.AuditExcludePrincipals, origin.Principal) &&
		(len(s.AuditResourcePrefixes) == 0 || slices.ContainsFunc(s.AuditResourcePrefixes, func(p string) bool { return strings.HasPrefix(name, p) }))
}

func (t *Trail) record(e event) {
	for _, text := range e.texts() {
		*text = Clip(*text)
	}
	if t.settings.AuditRepeatInterval == 0 || !t.repeated(&e) {
		t.write(e.line(1))
	}
}

// repeated counts an event that has had a line lately, or notes that it gets one now. A refusal
// too many becomes its source.
func (t *Trail) repeated(e *event) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	count := t.repeats[*e]
	if count == nil && !e.decision.Allowed && t.refusals[e.source()] >= maxRefusals {
		*e = e.source()
		count = t.repeats[*e]
	}
	if count != nil {
		*count++
		return true
	}
	if len(t.repeats) < maxRepeating {
		for _, text := range e.texts() {
			*text = strings.Clone(*text)
		}
		t.repeats[*e] = new(int64)
		t.countRefusalLocked(e)
	}
	return false
}

func (t *Trail) countRefusalLocked(e *event) {
	if !e.decision.Allowed {
		t.refusals[e.source()]++
	}
}

// Run writes the counts of what repeats, until ctx ends.
func (t *Trail) Run(ctx context.Context) error {
	for due := time.Tick(t.settings.AuditRepeatInterval); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-due:
			t.writeRepeats()
		}
	}
}

func (t *Trail) writeRepeats() {
	counts := map[event]int64{}
	t.mu.Lock()
	clear(t.refusals)
	for e, count := range t.repeats {
		if *count == 0 {
			delete(t.repeats, e)
		} else {
			counts[e], *count = *count, 0
			t.countRefusalLocked(&e)
		}
	}
	t.mu.Unlock()
	for e, count := range counts {
		t.write(e.line(count))
	}
}

func (t *Trail) write(l Line) {
	text, room := l.encode(t.node), maxQueued/2
	if l.Event == kindChange {
		room = maxQueued // Who has no right at all cannot crowd out what others change.
	}
	for _, o := range t.outlets {
		o.add(text, room)
	}
}
