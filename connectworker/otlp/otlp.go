// Package otlp adds the source connector for OpenTelemetry to a worker.
package otlp

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/otlp"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return otlp.Plugins() }
