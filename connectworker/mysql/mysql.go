// Package mysql adds the change capture connectors for MySQL and MariaDB to a worker.
package mysql

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/mysql"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return mysql.Plugins() }
