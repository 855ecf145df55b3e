// Package syslog adds the source connector for syslog to a worker.
package syslog

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/syslog"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return syslog.Plugins() }
