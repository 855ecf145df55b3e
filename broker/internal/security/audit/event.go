package audit

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/usertag"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// These are the kinds of audit events. All except kindLost, which reports dropped lines, are values of
// moldau.audit.events.
const (
	kindLogin    = "login"
	kindDenied   = "denied"
	kindChange   = "change"
	kindAllowed  = "allowed"
	kindDescribe = "describe"
	kindCluster  = "cluster"
	kindLost     = "lost"
)

// Origin identifies the client and the request that caused an event.
type Origin struct {
	Principal, Host, Listener, ClientID string
	// Service is the principal of the connection, if a service has sent the request for the user in Principal.
	// ServiceHost is then the address of the connection. Unlike Principal and Host, the service cannot choose them.
	Service, ServiceHost string
	// Via is the SASL mechanism of a login, or the name of a request that has no API key. If it is empty, Key
	// identifies the request.
	Via string
	Key int16
	// Forwarded indicates that a broker forwarded the request to this controller.
	Forwarded bool
}

// OriginOf returns the origin of a request.
func OriginOf(rc *request.Context) Origin {
	o := Origin{
		Principal: rc.Principal,
		Host:      strings.TrimPrefix(rc.ClientHost, "/"),
		Listener:  rc.Listener,
		ClientID:  rc.ClientID,
		Key:       rc.Key,
		Forwarded: rc.Forwarded,
	}
	return o.onBehalfOf(rc.User)
}

// onBehalfOf returns the origin of a request that a service sends for a user. It returns o if the user is zero.
func (o Origin) onBehalfOf(user usertag.User) Origin {
	if user.Principal != "" {
		o.Principal, o.Service, o.ServiceHost = user.Principal, o.Principal, o.Host
	}
	if user.Addr.IsValid() {
		o.Host = user.Addr.String()
	}
	return o
}

// OriginOfLogin returns the origin of a login on the given connection.
func OriginOfLogin(c *network.Conn, mechanism, principal, clientID string) Origin {
	return Origin{
		Principal: principal,
		Host:      strings.TrimPrefix(c.ClientHost, "/"),
		Listener:  c.Listener,
		ClientID:  clientID,
		Via:       mechanism,
	}
}

// RequestName returns the name of the request, which is Via or the name of the API key.
func (o Origin) RequestName() string {
	if o.Via != "" {
		return o.Via
	}
	return protocol.KeyName(o.Key)
}

// event is a login, an authorization decision or a rejection by a topic rule. Identical events that follow each other
// closely are counted instead of being logged individually.
type event struct {
	Origin
	kind string
	// action is the operation and resource that were authorized. Its principal and host are empty, because Origin holds
	// them.
	action   acl.Action
	decision acl.Decision
	failure  string
	// topicRule is the name of the topic rule that has rejected a change. failure then holds the reason.
	topicRule string
	// aggregated indicates that the event represents several different denials from one source.
	aggregated bool
}

// clientStrings returns the fields that the client controls. They can be arbitrarily long.
func (e *event) clientStrings() [5]*string {
	return [...]*string{&e.Principal, &e.ClientID, &e.Via, &e.action.Resource.Name, &e.failure}
}

// aggregate returns a copy of an "access denied" event without the fields that the client controls. All denials of one
// client then become identical, and are counted as one event.
func (e *event) aggregate() event {
	s := event{Origin: Origin{Host: e.Host, Listener: e.Listener}, kind: e.kind, aggregated: true}
	if e.kind != kindLogin {
		s.Principal = e.Principal
	}
	return s
}

// maxText is the maximum number of bytes of a client-supplied string that the audit trail records.
const maxText = 1024

// Clip truncates a client-supplied string to the maximum length that is recorded.
func Clip(text string) string { return text[:min(len(text), maxText)] }

// Line is one entry of the audit trail. docs/operations/security.md documents its fields.
type Line struct {
	Time         time.Time    `json:"time"`
	Node         kafka.NodeID `json:"node"`
	Event        string       `json:"event"`
	Allowed      *bool        `json:"allowed,omitempty"`
	Principal    string       `json:"principal,omitempty"`
	Service      string       `json:"service,omitempty"`
	ServiceHost  string       `json:"serviceHost,omitempty"`
	Host         string       `json:"host,omitempty"`
	Listener     string       `json:"listener,omitempty"`
	ClientID     string       `json:"clientId,omitempty"`
	Mechanism    string       `json:"mechanism,omitempty"`
	Request      string       `json:"request,omitempty"`
	Forwarded    bool         `json:"forwarded,omitempty"`
	Operation    string       `json:"operation,omitempty"`
	ResourceType string       `json:"resourceType,omitempty"`
	Resource     string       `json:"resource,omitempty"`
	Rule         string       `json:"rule,omitempty"`
	Detail       string       `json:"detail,omitempty"`
	Error        string       `json:"error,omitempty"`
	Count        int64        `json:"count,omitempty"`
}

func (o Origin) line(kind string) Line {
	return Line{
		Event:       kind,
		Principal:   o.Principal,
		Service:     o.Service,
		ServiceHost: o.ServiceHost,
		Host:        o.Host,
		Listener:    o.Listener,
		ClientID:    Clip(o.ClientID),
		Forwarded:   o.Forwarded,
	}
}

func (e event) line(count int64) Line {
	l := e.Origin.line(e.kind)
	l.Allowed = new(e.decision.Allowed)
	l.Count = count
	if e.aggregated {
		l.Detail = "various"
		return l
	}
	if e.kind == kindLogin {
		l.Mechanism = e.Via
		l.Error = e.failure
		return l
	}
	l.Request = e.RequestName()
	l.ResourceType = e.action.Resource.Type.String()
	l.Resource = e.action.Resource.Name
	if e.topicRule != "" {
		l.Rule = "topic rule " + e.topicRule
		l.Detail = e.failure
		l.Error = kerr.PolicyViolation.Message
		return l
	}
	l.Operation = acl.Name(e.action.Operation)
	l.Rule = Clip(e.decision.String())
	return l
}

// encode returns the line as JSON with the current time, without a trailing newline.
func (l Line) encode(node kafka.NodeID) []byte {
	l.Time = time.Now().UTC().Truncate(time.Millisecond)
	l.Node = node
	text, _ := json.Marshal(l) // Marshaling a Line cannot fail.
	return text
}
