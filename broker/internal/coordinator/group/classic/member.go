package classic

import (
	"bytes"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// JoinReply receives the response to a JoinGroup request. It must not block.
type JoinReply func(*kmsg.JoinGroupResponse)

// SyncReply receives the response to a SyncGroup request. It must not block.
type SyncReply func(*kmsg.SyncGroupResponse)

// Protocol is one of the protocols (partition assignors) a member supports,
// with the member's metadata for it.
type Protocol struct {
	Name     string
	Metadata []byte
}

// Equal reports whether p and q have the same name and metadata.
func (p Protocol) Equal(q Protocol) bool {
	return p.Name == q.Name && bytes.Equal(p.Metadata, q.Metadata)
}

// member is one member of a classic group. Only that group may modify it.
type member struct {
	id string
	// instanceID is set for a static member (KIP-345) and is nil for a dynamic member.
	instanceID       *string
	clientID         string
	clientHost       string
	rebalanceTimeout time.Duration
	sessionTimeout   time.Duration
	// protocols are in the member's order of preference.
	protocols  []Protocol
	assignment []byte

	// join and sync send the responses to the member's pending JoinGroup and SyncGroup requests. Each is nil if no such
	// request is pending.
	join JoinReply
	sync SyncReply
	// isNew is set until the member's first join completes. A new member can expire even while it is waiting.
	isNew bool
}

// metadata returns the member's metadata for a protocol, and false if the member does not support it.
func (m *member) metadata(protocol string) ([]byte, bool) {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata, true
		}
	}
	return nil, false
}

// heartbeatSatisfied reports whether the member is exempt from heartbeats because it is waiting for a response.
func (m *member) heartbeatSatisfied() bool {
	return !m.isNew && (m.join != nil || m.sync != nil)
}

// matches reports whether protocols equals the protocols that the member last joined with.
func (m *member) matches(protocols []Protocol) bool {
	return slices.EqualFunc(m.protocols, protocols, Protocol.Equal)
}

// vote returns the member's preferred protocol among the candidates.
func (m *member) vote(candidates map[string]bool) (protocol string, ok bool) {
	for _, p := range m.protocols {
		if candidates[p.Name] {
			return p.Name, true
		}
	}
	return "", false
}

// instance returns the instance ID for logging, or "" for a dynamic member.
func (m *member) instance() string {
	if m.instanceID == nil {
		return ""
	}
	return *m.instanceID
}

// ProtocolsOf returns the protocols of a request. If a name appears more than once, the first entry wins.
func ProtocolsOf(req *kmsg.JoinGroupRequest) []Protocol {
	protocols := make([]Protocol, 0, len(req.Protocols))
	for _, p := range req.Protocols {
		if !slices.ContainsFunc(protocols, func(q Protocol) bool { return q.Name == p.Name }) {
			protocols = append(protocols, Protocol{Name: p.Name, Metadata: p.Metadata})
		}
	}
	return protocols
}
