// Package jdbc adds the connectors for tables in PostgreSQL, MySQL and MariaDB to a worker.
package jdbc

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/jdbc"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return jdbc.Plugins() }
