//go:build e2e

package compat

import (
	"encoding/binary"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/protocol"
)

func everyScenarios() []scenario {
	return []scenario{
		{
			name: "Every API and version: empty and full requests, unknown tags, truncated and oversized frames",
			run:  everyAPI,
		},
		{
			name: "Every API and version, on the controller's listener",
			run:  func(c *client) { everyAPI(c.atController()) },
		},
		{name: "Every API and version: every byte mutated", run: everyByte},
		{
			name: "Every API and version, on the controller's listener: every byte mutated",
			run:  func(c *client) { everyByte(c.atController()) },
		},
	}
}

// everyByte mutates each byte of a request of every API version in turn. This produces negative, huge and too small
// lengths and counts, null values, and changed field values.
func everyByte(c *client) {
	defer c.close()
	advertised := advertisedAt(c.node.controller)
	for _, key := range slices.Sorted(maps.Keys(advertised)) {
		if key == int16(kmsg.UnregisterBroker) || key == int16(kmsg.ControllerRegistration) {
			// Skip UnregisterBroker and ControllerRegistration, which would unregister the only broker or replace the
			// registration of the only controller.
			continue
		}
		for v := advertised[key].MinVersion; v <= advertised[key].MaxVersion; v++ {
			req := kmsg.RequestForKey(key)
			populate(reflect.ValueOf(req).Elem())
			req.SetVersion(v)
			whole := c.frame(req)
			begin := 4 + 2 + 2 + 4 + 2 + len(c.clientID)
			for at := begin; at < len(whole); at++ {
				for _, b := range []byte{0, 1, 0x7f, 0xff} {
					if whole[at] == b || key == int16(kmsg.FindCoordinator) && (b == 1 || b == 2) {
						// Skip the FindCoordinator key types 1 and 2, which would create __transaction_state and
						// __share_group_state.
						continue
					}
					changed := c.frame(req)
					changed[at] = b
					if hasShortTimeout(changed) || isEmptyAddPartitions(changed) ||
						c.describesAllUsersAtController(changed) {
						continue
					}
					c.callFrame(fmt.Sprintf("%s v%d, byte %d is %#x", kmsg.NameForKey(key), v, at-begin, b), changed,
						req)
				}
			}
		}
	}
}

// hasShortTimeout reports whether an encoded request has a timeout that could expire on a busy machine. This can happen
// when the test corrupts an array length, so that the broker decodes another field as the timeout.
func hasShortTimeout(frame []byte) bool {
	timed, ok := requestOf(frame).(kmsg.TimeoutRequest)
	return ok && timed.Timeout() > 0 && timed.Timeout() < 10_000
}

// isEmptyAddPartitions reports whether a frame is an AddPartitionsToTxn v4+ request without transactions. Apache Kafka
// never responds to such a request.
func isEmptyAddPartitions(frame []byte) bool {
	add, ok := requestOf(frame).(*kmsg.AddPartitionsToTxnRequest)
	return ok && add.Version >= 4 && len(add.Transactions) == 0
}

// requestOf decodes a frame. It returns nil if the frame is not a valid request.
func requestOf(frame []byte) kmsg.Request {
	header, body, err := protocol.ParseHeader(frame[4:])
	if err != nil {
		return nil
	}
	req, err := protocol.Decode(header, body)
	if err != nil {
		return nil
	}
	return req
}

// everyAPI sends generic requests for every version of every API that Moldau advertises: an empty request, a fully
// populated one, one with unknown tags, a truncated one and one with a trailing byte.
func everyAPI(c *client) {
	if !c.node.controller {
		c.awaitCoordinator(" xy")
		c.newProducerID()
	}
	defer c.close()
	advertised := advertisedAt(c.node.controller)
	for _, key := range slices.Sorted(maps.Keys(advertised)) {
		for v := advertised[key].MinVersion; v <= advertised[key].MaxVersion; v++ {
			empty := func() kmsg.Request {
				req := kmsg.RequestForKey(key)
				req.(interface{ Default() }).Default()
				req.SetVersion(v)
				if produce, ok := req.(*kmsg.ProduceRequest); ok {
					produce.Acks = -1 // Use acks=all, because a Produce request with acks=0 has no response to compare.
				}
				return req
			}
			step := func(name string) string { return fmt.Sprintf("%s v%d: %s", kmsg.NameForKey(key), v, name) }
			if !isEmptyAddPartitions(c.frame(empty())) && !c.describesAllUsersAtController(c.frame(empty())) {
				c.call(step("nothing"), empty())
			}
			full := empty()
			populate(reflect.ValueOf(full).Elem())
			full.SetVersion(v)
			c.call(step("all fields populated"), full)
			if full.IsFlexible() {
				tagged := empty()
				populate(reflect.ValueOf(tagged).Elem())
				tagged.SetVersion(v)
				addUnknownTags(reflect.ValueOf(tagged).Elem())
				c.call(step("unknown tags"), tagged)
				c.callFrame(step("an unknown tag in the header"), tagHeader(c.frame(full)), full)
			}
			whole := c.frame(full)
			c.callFrame(step("truncated by one byte"), whole[:len(whole)-1], full)
			c.callFrame(step("a byte too long"), append(c.frame(full), 0), full)
		}
	}
}

// frame encodes a request with its size prefix and header.
func (c *client) frame(req kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.clientID)).AppendRequest(nil, req, c.last+1)
}

// callFrame is like call, but sends a modified frame of req. It first sets the size prefix to the frame's actual size.
func (c *client) callFrame(name string, frame []byte, req kmsg.Request) {
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	resp, err := c.sendFrame(frame, req)
	c.script.recordResponse(name, c.node, req, resp, err)
}

// tagHeader puts a tagged field into the header of a flexible request.
func tagHeader(frame []byte) []byte {
	const beforeClientID = 4 + 2 + 2 + 4
	at := beforeClientID + 2 + int(binary.BigEndian.Uint16(frame[beforeClientID:]))
	return slices.Concat(frame[:at], []byte{1, 77, 3, 'a', 'b', 'c'}, frame[at+1:])
}

// populate puts one element in every list and sets every field to a value that does not identify an existing resource.
func populate(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		if d, ok := v.Addr().Interface().(interface{ Default() }); ok {
			d.Default() // Set the defaults of tagged fields, which older versions do not have.
		}
		for i := range v.NumField() {
			switch f := v.Type().Field(i); {
			case f.Name == "TimeoutMillis":
				// Choose a request timeout that is still long after the test has overwritten any one byte of the
				// encoded value.
				v.Field(i).SetInt(0x07070707)
			case f.IsExported() && !slices.Contains(notPopulated, f.Name):
				populate(v.Field(i))
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		populate(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		populate(v.Index(0))
	case reflect.Array:
		v.Index(0).SetUint(7)
	case reflect.String:
		v.SetString(" xy")
	case reflect.Float64:
		v.SetFloat(7)
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Uint8, reflect.Uint16, reflect.Uint32:
		v.SetUint(7)
	default:
		v.SetInt(7)
	}
}

var notPopulated = []string{
	"Version", "UnknownTags",
	// Leave transactional IDs unset, because transactions are tested on a separate pair of brokers.
	"TransactionID", "TransactionalID",
	"IsolationLevel", // Leave the isolation level unset, because separate scenarios test it.
	// Leave these tagged fields of Fetch unset, because the encoder would write them even in versions that do not have
	// them.
	"ReplicaState", "ReplicaDirectoryID", "HighWatermark",
	// Leave these tagged fields of BrokerHeartbeat unset, because the encoder would write them even in versions that do
	// not have them.
	"OfflineLogDirs", "CordonedLogDirs",
	// Leave the security protocol unset, because Apache Kafka's controller resigns if it receives an unknown one.
	"SecurityProtocol",
}

// addUnknownTags adds an unknown tagged field to every struct in v.
func addUnknownTags(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			switch f := v.Type().Field(i); {
			case f.Name == "UnknownTags":
				v.Field(i).Addr().Interface().(*kmsg.Tags).Set(77, []byte("abc"))
			case f.IsExported() && !slices.Contains(notPopulated, f.Name):
				addUnknownTags(v.Field(i))
			}
		}
	case reflect.Pointer:
		addUnknownTags(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			addUnknownTags(v.Index(i))
		}
	}
}
