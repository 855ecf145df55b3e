// Package mongodb adds the connectors for MongoDB to a worker.
package mongodb

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/mongodb"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return mongodb.Plugins() }
