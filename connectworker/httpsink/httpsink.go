// Package httpsink adds the sink connectors for HTTP servers to a worker.
package httpsink

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/httpsink"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return httpsink.Plugins() }
