package cmdline

import (
	"context"
	"net/http"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/schema/registryclient"
)

// ConnectHelp is the help text that explains how a command finds a Connect worker and authenticates to it.
const ConnectHelp = `Name the worker with --connect, -X connect.url or $MOLDAU_CONNECT. By default the
command asks the brokers, or tries port 8083 with Apache Kafka. It uses only a
worker that reports the ID of the cluster.

The command logs in to a worker on a broker's host as it does to Kafka, if it
uses HTTPS or runs on this machine. For any other worker, set
-X connect.basic.auth.user.info=USER:PASSWORD, preferably in the
--command-config file.`

const connectPrefix = "connect."

// connectProperties is like registryProperties, for a Connect worker.
func connectProperties() []Property {
	return []Property{
		{Name: connectPrefix + "url", Doc: "URL of a Connect worker; only the first of a list is used"},
		{Name: connectPrefix + "ssl.truststore.location", Doc: "file with the certificates to trust for the worker"},
		{Name: connectPrefix + "ssl.truststore.password", Doc: "password of the worker trust store"},
		{Name: connectPrefix + "basic.auth.user.info", Doc: "user:password for the worker"},
		{
			Name: connectPrefix + "basic.auth.credentials.source",
			Doc:  "SASL_INHERIT sends the cluster's credentials to the worker, on any host",
		},
		{Name: connectPrefix + "bearer.auth.token", Doc: "bearer token for the worker (default $MOLDAU_CONNECT_TOKEN)"},
	}
}

// NewConnect adds the flag --connect to a command and its subcommands, and returns the Connect worker. The warnings in
// its responses are printed.
func NewConnect(conn *Connection, cmd *cobra.Command) *Service {
	return newService(conn, cmd, Service{
		title: "Connect worker", name: "connect", prefix: connectPrefix, loginPrefix: connectPrefix,
		DefaultPort: "8083",
		variable:    "MOLDAU_CONNECT", listCommand: "'moldau connectors list' lists the connectors",
		contentType: "application/json", warningHeader: api.WarningHeader,
		clusterID: func(ctx context.Context, send registryclient.Transport) (string, error) {
			var info api.ServerInfo
			err := send(ctx, http.MethodGet, "/", nil, &info)
			return info.ClusterID, err
		},
	})
}
