// Package iceberg is the service that runs a broker's lake.Writer, and serves the built-in Iceberg REST catalog.
//
// The catalog is read-only, because only the brokers may change the tables. It has one namespace, with a table for each
// topic that has iceberg.enable=true. It keeps no state: each request loads the table from the object store.
//
// The API is specified in open-api/rest-catalog-open-api.yaml of Apache Iceberg.
package iceberg

import (
	"net/http"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/lake"
	"moldau.dev/moldau/internal/lake/table"
	"moldau.dev/moldau/internal/service"
)

// Definition describes the service to a node.
func Definition() service.Definition {
	return service.Definition{
		Name: service.Iceberg, Title: "Iceberg catalog", Path: "/iceberg", Open: open, Eager: true, NeedsNode: true,
		TokenPath: "/v1/oauth/tokens", ErrorBody: errorBody,
	}
}

// handler is the open service.
type handler struct {
	http.Handler
	writer sync.WaitGroup
}

func open(host *service.Host) (service.Handler, error) {
	h := &handler{Handler: newCatalog(host)}
	if broker := host.Node.Tables; broker != nil {
		h.writer.Go(func() {
			var catalog table.Catalog = table.StoreCatalog{}
			if settings := broker.Settings().Catalog; settings.URL != "" {
				external := table.NewRESTCatalog(settings)
				defer external.Close()
				catalog = external
			}
			lake.NewWriter(lake.Options{
				Broker: broker, Catalog: catalog, Registry: host.RegistryForTable, Logger: host.Logger,
				Connect:   func() (kmsg.Requestor, func(), error) { return connect(host) },
				Admission: host.Admission,
			}).Run(host.Context())
		})
	}
	return h, nil
}

// connect returns a client for the host's own broker, which is the only seed of its clients.
func connect(host *service.Host) (kmsg.Requestor, func(), error) {
	client, err := host.NewClient(kgo.ClientID("moldau-iceberg"),
		kgo.SoftwareNameAndVersion(service.Software+extension.BackgroundSuffix, service.SoftwareVersion))
	if err != nil {
		return nil, nil, err
	}
	return client.SeedBrokers()[0], client.Close, nil
}

// Close waits for the writer, which stops with the host's context.
func (h *handler) Close() { h.writer.Wait() }
