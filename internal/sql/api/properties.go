package api

import "strings"

// These are the canonical names of the properties that apply both in a cluster and in the sandbox.
const (
	OffsetResetProperty = "auto.offset.reset"
	IdleTimeoutProperty = "ksql.idle.timeout.ms"
)

// DefaultIdleTimeoutMs is the default of IdleTimeoutProperty.
const DefaultIdleTimeoutMs = "30000"

// CanonicalName returns the name of a property in lower case, and without the prefixes under which ksqlDB also accepts
// the properties of Kafka Streams.
func CanonicalName(name string) string {
	return strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(name), "ksql.streams."), "consumer.")
}
