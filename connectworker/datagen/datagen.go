// Package datagen adds the source connector for test data to a worker.
package datagen

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/datagen"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return datagen.Plugins() }
