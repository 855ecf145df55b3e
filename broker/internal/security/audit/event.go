package audit

import (
	"encoding/json"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// The kinds of events: the values of moldau.audit.events, and what stands for those that are lost.
const (
	kindLogin    = "login"
	kindDenied   = "denied"
	kindChange   = "change"
	kindAllowed  = "allowed"
	kindDescribe = "describe"
	kindCluster  = "cluster"
	kindLost     = "lost"
)

// Origin is who asks, from where, by what.
type Origin struct {
	Principal, Host, Listener, ClientID string
	// Via is the mechanism of a login, or a request that has no API key; if it is empty, Key counts.
	Via string
	Key int16
	// Forwarded says that a broker has handed the request on to this controller.
	Forwarded bool
}

// OriginOf returns the origin of a request.
func OriginOf(rc *request.Context) Origin {
	return Origin{
		Principal: rc.Principal, Host: strings.TrimPrefix(rc.ClientHost, "/"), Listener: rc.Listener, ClientID: rc.ClientID,
		Key: rc.Key, Forwarded: rc.Forwarded,
	}
}

// OriginOfLogin returns the origin of a login on that connection.
func OriginOfLogin(c *network.Conn, mechanism, principal, clientID string) Origin {
	return Origin{Principal: principal, Host: strings.TrimPrefix(c.ClientHost, "/"), Listener: c.Listener, ClientID: clientID, Via: mechanism}
}

// Request names the request.
func (o Origin) Request() string {
	if o.Via != "" {
		return o.Via
	}
	return protocol.KeyName(o.Key)
}

// event is a login or a decision. Equal ones are repeats.
type event struct {
	Origin
	kind     string
	action   acl.Action // Without what Origin has.
	decision acl.Decision
	failure  string
	// various says that it stands for different refusals of one source.
	various bool
}

// texts are those that a client chooses. They may be long.
func (e *event) texts() [5]*string {
	return [...]*string{&e.Principal, &e.ClientID, &e.Via, &e.action.Resource.Name, &e.failure}
}

// source returns a refusal without all that its client can choose.
func (e *event) source() event {
	s := event{Origin: Origin{Host: e.Host, Listener: e.Listener}, kind: e.kind, various: true}
	if e.kind != kindLogin {
		s.Principal = e.Principal
	}
	return s
}

// maxText is how many bytes of a name are recorded.
const maxText = 1024

// Clip shortens a text that a client has chosen to what is worth recording.
func Clip(text string) string { return text[:min(len(text), maxText)] }

// Line is what is written. docs/ops/security.md says what the fields mean.
type Line struct {
	Time         time.Time    `json:"time"`
	Node         kafka.NodeID `json:"node"`
	Event        string       `json:"event"`
	Allowed      *bool        `json:"allowed,omitempty"`
	Principal    string       `json:"principal,omitempty"`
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
	What         string       `json:"what,omitempty"`
	Error        string       `json:"error,omitempty"`
	Count        int64        `json:"count,omitempty"`
}

func (o Origin) line(kind string) Line {
	return Line{Event: kind, Principal: o.Principal, Host: o.Host, Listener: o.Listener, ClientID: Clip(o.ClientID), Forwarded: o.Forwarded}
}

func (e event) line(count int64) Line {
	l := e.Origin.line(e.kind)
	l.Allowed, l.Count = new(e.decision.Allowed), count
	if e.various {
		l.What = "various"
		return l
	}
	if e.kind == kindLogin {
		l.Mechanism, l.Error = e.Via, e.failure
		return l
	}
	l.Request, l.Operation, l.Rule = e.Request(), acl.Name(e.action.Operation), Clip(e.decision.String())
	l.ResourceType, l.Resource = e.action.Resource.Type.String(), e.action.Resource.Name
	return l
}

// encode returns the line as of now, without a line feed.
func (l Line) encode(node kafka.NodeID) []byte {
	l.Time, l.Node = time.Now().UTC().Truncate(time.Millisecond), node
	text, _ := json.Marshal(l) // It has nothing that can fail.
	return text
}
