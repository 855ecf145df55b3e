package protocol

import "github.com/twmb/franz-go/pkg/kmsg"

//go:generate go test -run TestSchemasMatchKmsg -update .

// kind is the wire encoding of a field.
type kind uint8

const (
	fixed1 kind = iota // fixed1 is a one-byte field, such as a bool or an int8.
	fixed2
	fixed4
	fixed8
	fixed16 // fixed16 is a 16-byte field, such as a UUID.
	text
	nullableText
	blob
	nullableBlob
	array
	nullableArray
	structure
	nullableStructure
	tags
)

// forever is the highest possible API version. It is the last version of a message field that has never been removed.
const forever = 1<<15 - 1

// field describes one field in the schema of a Kafka message. The tagged fields section at the end of a struct is also
// represented as one field.
type field struct {
	kind kind
	// first and last are the inclusive range of versions that have the field.
	first, last int16
	// nullableSince is the first API version in which the field may be null. It is ignored for types that are never
	// null.
	nullableSince int16
	// tag is the tag number if this field is a tagged field.
	tag uint32
	// fields describes the nested fields. For a struct, these are its members. For an array, they are the members of
	// one element. For a tagged-field section, they are the known tagged fields.
	fields []field
}

// checkBody validates a request body against its schema without allocating. It returns the reason why the body is
// invalid, or "" if kmsg can decode it safely.
func checkBody(h Header, body []byte) string {
	schema, _ := schemasOf(h.Key, h.Version)
	return check(schema, h.Version, Flexible(h.Key, h.Version), body)
}

// schemasOf returns the request and response schemas of a known API key.
func schemasOf(key, version int16) (request, response []field) {
	if isInitProducerIDV6(key, version) {
		return initProducerIDV6Request, initProducerIDV6Response
	}
	if key == RaftMessagesKey {
		return raftMessagesRequest, raftMessagesResponse
	}
	return requestSchemas[key], responseSchemas[key]
}

func check(schema []field, version int16, flexible bool, body []byte) string {
	w := walker{rest: body, version: version, flexible: flexible}
	w.structure(schema)
	return w.reason
}

// Assert at compile time that the schemas cover all API keys of kmsg.
var _, _ [kmsg.MaxKey + 1][]field = requestSchemas, responseSchemas
