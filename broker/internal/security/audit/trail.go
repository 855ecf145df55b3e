package audit

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
)

// maxRepeating limits the number of distinct audit events for which repetitions are counted instead of logged
// individually. Events beyond this limit are logged every time they occur.
const maxRepeating = 10_000

// maxDenials limits the number of distinct "access denied" events that are tracked per client. Further denials of that
// client are aggregated into one event. Otherwise a client without any permissions could flood the audit log until
// older entries are rotated out.
const maxDenials = 100

// Trail is the audit trail of one node. It is safe for concurrent use and never waits for I/O. A nil Trail records
// nothing.
type Trail struct {
	// File and Topic queue the audit lines for moldau.audit.file and moldau.audit.topic. Each is nil if its setting is
	// empty.
	File, Topic *Outlet

	node     kafka.NodeID
	settings config.AuthorizerSettings
	outlets  []*Outlet

	// mu guards the following fields and the counters in repeats. No other lock is acquired while it is held.
	mu sync.Mutex
	// repeats counts how often each event has occurred since it was last written.
	repeats map[event]*int64
	// denials counts the distinct "access denied" events of each client in repeats. The key is a denial event in which
	// only the fields that identify the client are set.
	denials map[event]int
}

// New returns the audit trail for a broker configuration, or nil if auditing is disabled.
func New(b *config.Broker, logger *slog.Logger) *Trail {
	t := &Trail{node: b.NodeID, settings: b.AuthorizerSettings, repeats: map[event]*int64{}, denials: map[event]int{}}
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

// Outlets returns one queue of audit lines for each configured destination (file or topic). The caller must not modify
// the slice.
func (t *Trail) Outlets() []*Outlet { return t.outlets }

// RecordLogin records a login with the mechanism origin.Via. If err is not nil, the login failed, and origin.Principal
// is the identity that the client claimed, if any.
func (t *Trail) RecordLogin(origin Origin, err error) {
	switch {
	case !t.isEnabled(kindLogin), err == nil && slices.Contains(t.settings.AuditExcludePrincipals, origin.Principal):
		return
	}
	e := event{Origin: origin, kind: kindLogin, decision: acl.Decision{Allowed: err == nil}}
	if err != nil {
		e.failure = err.Error()
	}
	t.record(e)
}

// RecordDecision records an authorization decision. It does not allocate for a repeated decision.
func (t *Trail) RecordDecision(origin Origin, action acl.Action, d acl.Decision) {
	kind := kindAllowed
	switch op := action.Operation; {
	case !d.Allowed:
		kind = kindDenied
	case op == kmsg.ACLOperationClusterAction:
		kind = kindCluster
	case op == kmsg.ACLOperationDescribe || op == kmsg.ACLOperationDescribeConfigs:
		kind = kindDescribe
	}
	if t.isEnabled(kind) && (!d.Allowed || t.shouldRecordAllowed(origin, action, d)) {
		t.record(event{
			Origin:   origin,
			kind:     kind,
			action:   acl.Action{Operation: action.Operation, Resource: action.Resource},
			decision: d,
		})
	}
}

// RecordViolation records that a topic rule has rejected a change, as a denial.
func (t *Trail) RecordViolation(caller channel.Caller, key kmsg.Key, v *config.TopicRuleViolation) {
	if !t.isEnabled(kindDenied) {
		return
	}
	origin := Origin{Principal: caller.Principal, ClientID: caller.ClientID, Key: key.Int16()}
	if caller.Addr.IsValid() {
		origin.Host = caller.Addr.String()
	}
	t.record(event{
		Origin:    origin.onBehalfOf(caller.User),
		kind:      kindDenied,
		action:    acl.Action{Resource: acl.Resource{Type: kmsg.ACLResourceTypeTopic, Name: v.Topic}},
		failure:   v.Reason,
		topicRule: v.Rule,
	})
}

func (t *Trail) isEnabled(kind string) bool {
	return t != nil && slices.Contains(t.settings.AuditEvents, kind)
}

func (t *Trail) shouldRecordAllowed(origin Origin, action acl.Action, d acl.Decision) bool {
	s, name := &t.settings, action.Resource.Name
	// Do not audit this node's own writes to the audit topic, because that would cause an endless loop.
	own := origin.ClientID == ClientID && name == s.AuditTopic && action.Operation == kmsg.ACLOperationWrite &&
		(d.Reason == acl.SuperUser || d.Reason == acl.NoAuthorizer)
	// A service must not escape the audit by naming an excluded user.
	isExcluded := slices.Contains(s.AuditExcludePrincipals, origin.Principal) &&
		(origin.Service == "" || slices.Contains(s.AuditExcludePrincipals, origin.Service))
	return !own && !isExcluded &&
		(len(s.AuditResourcePrefixes) == 0 ||
			slices.ContainsFunc(s.AuditResourcePrefixes, func(p string) bool { return strings.HasPrefix(name, p) }))
}

func (t *Trail) record(e event) {
	for _, text := range e.clientStrings() {
		*text = Clip(*text)
	}
	if t.settings.AuditRepeatInterval == 0 || !t.countRepeat(&e) {
		t.write(e.line(1))
	}
}

// countRepeat reports whether an identical event was logged recently, and if so increments its repeat count. Otherwise
// it starts to count repeats of the event. Once a client has maxDenials distinct denials, its further denials are all
// counted as one generic denial event.
func (t *Trail) countRepeat(e *event) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	count := t.repeats[*e]
	if count == nil && !e.decision.Allowed && t.denials[e.aggregate()] >= maxDenials {
		*e = e.aggregate()
		count = t.repeats[*e]
	}
	if count != nil {
		*count++
		return true
	}
	if len(t.repeats) < maxRepeating {
		for _, text := range e.clientStrings() {
			*text = strings.Clone(*text)
		}
		t.repeats[*e] = new(int64)
		t.countDenialLocked(e)
	}
	return false
}

func (t *Trail) countDenialLocked(e *event) {
	if !e.decision.Allowed {
		t.denials[e.aggregate()]++
	}
}

// Run periodically writes the counts of repeated events until ctx is canceled.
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
	clear(t.denials)
	for e, count := range t.repeats {
		if *count == 0 {
			delete(t.repeats, e)
		} else {
			counts[e] = *count
			*count = 0
			t.countDenialLocked(&e)
		}
	}
	t.mu.Unlock()
	for e, count := range counts {
		t.write(e.line(count))
	}
}

func (t *Trail) write(l Line) {
	text, limit := l.encode(t.node), maxQueued/2
	if l.Event == kindChange {
		// Audit events that record changes to the cluster may fill the whole queue, while other events may fill only
		// half. A flood of "access denied" events therefore cannot cause change events to be dropped.
		limit = maxQueued
	}
	for _, o := range t.outlets {
		o.add(text, limit)
	}
}
