package cmdline

import (
	"context"
	"net/http"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/schema/registryclient"
)

// SQLHelp is the help text that explains how a command finds the SQL service and authenticates to it.
const SQLHelp = `Name the SQL service with --server, -X sql.url or $MOLDAU_SQL. By default the
command asks the brokers, or tries port 8088 with Apache Kafka. It uses only a
service that reports the ID of the cluster.

The command logs in to a service on a broker's host as it does to Kafka, if it
uses HTTPS or runs on this machine. For any other service, set
-X sql.basic.auth.user.info=USER:PASSWORD, preferably in the --command-config
file.`

const sqlPrefix = "sql."

// sqlProperties is like registryProperties, for the SQL service.
func sqlProperties() []Property {
	return []Property{
		{Name: sqlPrefix + "url", Doc: "URL of the SQL service; only the first of a list is used"},
		{Name: sqlPrefix + "ssl.truststore.location", Doc: "file with the certificates to trust for the SQL service"},
		{Name: sqlPrefix + "ssl.truststore.password", Doc: "password of the trust store for the SQL service"},
		{Name: sqlPrefix + "basic.auth.user.info", Doc: "user:password for the SQL service"},
		{
			Name: sqlPrefix + "basic.auth.credentials.source",
			Doc:  "SASL_INHERIT sends the cluster's credentials to the SQL service, on any host",
		},
		{Name: sqlPrefix + "bearer.auth.token", Doc: "bearer token for the SQL service (default $MOLDAU_SQL_TOKEN)"},
	}
}

// NewSQL adds the flag --server to a command and its subcommands, and returns the SQL service.
func NewSQL(conn *Connection, cmd *cobra.Command) *Service {
	return newService(conn, cmd, Service{
		title: "SQL service", name: "sql", flagName: "server", prefix: sqlPrefix, loginPrefix: sqlPrefix,
		DefaultPort: "8088",
		variable:    "MOLDAU_SQL", listCommand: "check that --server names the SQL service of Moldau",
		contentType: "application/json",
		clusterID: func(ctx context.Context, send registryclient.Transport) (string, error) {
			var info struct {
				Server struct {
					ClusterID string `json:"kafkaClusterId"`
				} `json:"KsqlServerInfo"`
			}
			err := send(ctx, http.MethodGet, "/info", nil, &info)
			return info.Server.ClusterID, err
		},
	})
}
