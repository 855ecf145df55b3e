package api

import (
	"cmp"

	"moldau.dev/moldau/internal/kafka"
)

// InternalPrefix starts the names of all internal topics, groups and transactional IDs of the SQL service.
const InternalPrefix = kafka.SQLPrefix

// DefaultServiceID is the ID of a SQL service that is not configured with one.
const DefaultServiceID = "default"

// DefinitionsTopic returns the name of the topic in which a SQL service stores its streams, tables and queries. The
// first statement that defines one of them creates the topic.
func DefinitionsTopic(serviceID string) string {
	return kafka.SQLDefinitionsTopic(cmp.Or(serviceID, DefaultServiceID))
}
