// Package mirror adds the connectors that mirror another Kafka cluster to a worker.
package mirror

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/mirror"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return mirror.Plugins() }
