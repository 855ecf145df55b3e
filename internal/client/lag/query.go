package lag

import (
	"regexp"

	"moldau.dev/moldau/internal/kafka"
)

// QueryGroup matches the group of a SQL query. It captures the ID of the SQL service, and the ID of the query.
var QueryGroup = regexp.MustCompile(`^` + kafka.SQLPrefix + `(.+)-([^-]+)-[0-9a-f]{8}$`)
