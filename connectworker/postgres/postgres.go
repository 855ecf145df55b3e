// Package postgres adds the change capture connector for PostgreSQL to a worker.
package postgres

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/postgres"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return postgres.Plugins() }
