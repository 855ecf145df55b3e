package cmdline

import (
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/schema/registryclient"
)

// RegistryVariable is the environment variable that names a registry if neither a flag nor a property does.
const RegistryVariable = "MOLDAU_REGISTRY"

// RegistryHelp is the help text that explains how a command finds the registry and authenticates to it.
const RegistryHelp = "Name the registry with --registry, -X schema.registry.url or $MOLDAU_REGISTRY.\nBy default the " +
	"command asks the brokers, or tries port 8081 with Apache Kafka.\nIt uses only a registry that " +
	"reports the ID of the cluster.\n\nThe command logs in to a registry on a broker's host as it does to Kafka, if " +
	"it\nuses HTTPS or runs on this machine. For any other registry, set\n" +
	"-X basic.auth.user.info=USER:PASSWORD or -X bearer.auth.token, preferably in the\n--command-config file."

const registryPrefix = "schema.registry."

// registryProperties returns the client properties for the registry, with the names that Confluent's serializers use.
// Every command accepts them, because all commands share one properties file.
func registryProperties() []Property {
	return []Property{
		{Name: registryPrefix + "url", Doc: "URL of the schema registry; only the first of a list is used"},
		{Name: registryPrefix + "ssl.truststore.location", Doc: "file with the certificates to trust for the registry"},
		{Name: registryPrefix + "ssl.truststore.password", Doc: "password of the registry trust store"},
		{Name: "basic.auth.user.info", Doc: "user:password for the registry"},
		{
			Name: "basic.auth.credentials.source",
			Doc:  "SASL_INHERIT sends the cluster's credentials to the registry, on any host",
		},
		{Name: "bearer.auth.token", Doc: "bearer token for the registry (default $MOLDAU_REGISTRY_TOKEN)"},
	}
}

// NewRegistry adds the flag --registry to a command and its subcommands, and returns the schema registry. Its method
// Send is a registryclient.Transport.
func NewRegistry(conn *Connection, cmd *cobra.Command) *Service {
	return newService(conn, cmd, Service{
		title: "schema registry", name: "registry", prefix: registryPrefix, DefaultPort: "8081",
		variable: RegistryVariable, listCommand: "'moldau schemas list --deleted' lists all subjects",
		clusterID: func(ctx context.Context, send registryclient.Transport) (string, error) {
			return registryclient.Client{Transport: send}.ClusterID(ctx)
		},
	})
}
