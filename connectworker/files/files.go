// Package files adds the connectors for local files to a worker.
package files

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/files"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return files.Plugins() }
