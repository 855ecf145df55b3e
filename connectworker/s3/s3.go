// Package s3 adds the sink connectors for S3 and compatible object stores to a worker.
package s3

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/objectstore"
)

// Plugins returns the plug-ins to pass to connectworker.Main.
func Plugins() []connect.Plugin { return objectstore.Plugins() }
