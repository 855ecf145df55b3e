// Package all adds every built-in connector to a worker, and so links all their drivers.
package all

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/builtin"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return builtin.Catalog() }
