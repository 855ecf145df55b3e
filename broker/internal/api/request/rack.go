package request

import "strings"

// rackHints are the keys with which the clients of Inkless, WarpStream and Bufstream state their rack in client.id.
var rackHints = []string{"diskless_az=", "ws_az=", "warpstream_az=", "zone="}

// Rack returns the rack that the client has stated for diskless topics, in its client.id or by its choice of a
// listener. It returns "" if there is none.
//
// The listener does not count for Moldau's own tools, services and mirrors. They need the real leaders, and often do
// not run in the rack of the listener that they use.
//
// The result is also "" for librdkafka 2.4 to 2.7. It would stay on a follower that has failed, because that failure
// does not change the leader epoch.
func (rc *Context) Rack() string {
	rack := rc.statedRack()
	if rack != "" && rc.Conn != nil && ignoresLeaderOfSameEpoch(rc.Conn.Software()) {
		return ""
	}
	return rack
}

func (rc *Context) statedRack() string {
	if rack, ok := rackInClientID(rc.ClientID); ok {
		return rack
	}
	rack := rc.Node.ListenerRacks[rc.Listener]
	switch {
	case rack == "", isOwnName(rc.ClientID), rc.Conn != nil && isOwnName(rc.Conn.Software().Name):
		return ""
	}
	return rack
}

// IsSameRack reports whether the client has stated the rack of this node.
func (rc *Context) IsSameRack() bool { return rc.Node.Rack != "" && rc.Rack() == rc.Node.Rack }

func rackInClientID(id string) (string, bool) {
	if !strings.Contains(id, "=") {
		return "", false
	}
	for field := range strings.FieldsFuncSeq(id, func(r rune) bool { return r == ',' || r == ';' || r == ' ' }) {
		for _, key := range rackHints {
			if rack, ok := strings.CutPrefix(field, key); ok {
				return rack, true
			}
		}
	}
	return "", false
}

// isOwnName reports whether a client ID or a software name belongs to Moldau.
func isOwnName(name string) bool { return name == "moldau" || strings.HasPrefix(name, "moldau-") }
