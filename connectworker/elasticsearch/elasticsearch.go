// Package elasticsearch adds the sink connectors for Elasticsearch and OpenSearch to a worker.
package elasticsearch

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/elasticsearch"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return elasticsearch.Plugins() }
