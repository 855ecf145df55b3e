// Package builtin lists the plug-ins of Moldau's Connect worker. Only the command line and connectworker/all import it,
// because it links all database drivers.
package builtin

import (
	"slices"

	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/connectors/datagen"
	"moldau.dev/moldau/internal/connect/connectors/elasticsearch"
	"moldau.dev/moldau/internal/connect/connectors/files"
	"moldau.dev/moldau/internal/connect/connectors/httpsink"
	"moldau.dev/moldau/internal/connect/connectors/jdbc"
	"moldau.dev/moldau/internal/connect/connectors/mirror"
	"moldau.dev/moldau/internal/connect/connectors/mongodb"
	"moldau.dev/moldau/internal/connect/connectors/mqtt"
	"moldau.dev/moldau/internal/connect/connectors/mysql"
	"moldau.dev/moldau/internal/connect/connectors/objectstore"
	"moldau.dev/moldau/internal/connect/connectors/otlp"
	"moldau.dev/moldau/internal/connect/connectors/postgres"
	"moldau.dev/moldau/internal/connect/connectors/syslog"
	"moldau.dev/moldau/internal/connect/transforms"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/internal/schema/converters/confluent"
)

// Catalog returns all built-in connectors, converters, transforms and predicates.
func Catalog() catalog.Catalog {
	return slices.Concat(
		catalog.Catalog{},
		converters.Plugins(),
		confluent.Plugins(),
		datagen.Plugins(),
		mirror.Plugins(),
		transforms.Plugins(),
		files.Plugins(),
		objectstore.Plugins(),
		elasticsearch.Plugins(),
		httpsink.Plugins(),
		mysql.Plugins(),
		jdbc.Plugins(),
		mongodb.Plugins(),
		postgres.Plugins(),
		syslog.Plugins(),
		otlp.Plugins(),
		mqtt.Plugins(),
	)
}
