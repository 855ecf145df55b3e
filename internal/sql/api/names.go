package api

import "cmp"

// InternalPrefix starts the names of all internal topics, groups and transactional IDs of the SQL service.
const InternalPrefix = "_moldau-sql-"

// DefaultServiceID is the ID of a SQL service that is not configured with one.
const DefaultServiceID = "default"

// DefinitionsTopic returns the name of the topic in which a SQL service stores its streams, tables and queries. The
// first statement that defines one of them creates the topic.
func DefinitionsTopic(serviceID string) string {
	return InternalPrefix + cmp.Or(serviceID, DefaultServiceID) + "-definitions"
}
