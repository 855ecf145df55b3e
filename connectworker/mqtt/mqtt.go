// Package mqtt adds the connectors for MQTT to a worker.
package mqtt

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/mqtt"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return mqtt.Plugins() }
