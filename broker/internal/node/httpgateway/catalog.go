package httpgateway

import (
	"net/netip"
	"net/url"
	"slices"

	"moldau.dev/moldau/broker/internal/network/listeners"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/service"
)

// DescribeCatalog returns the Iceberg catalog through which query engines find the tables. bound holds the node's Kafka
// listeners. Call it after Listen.
func (g *Gateway) DescribeCatalog(bound listeners.Set) storetag.Catalog {
	if c := g.config.Iceberg.Catalog; c.URL != "" {
		return storetag.Catalog{
			URL:      c.URL, // The validator of the setting rejects a URL with credentials.
			External: true, Namespace: c.Namespace, Warehouse: c.Warehouse,
			RequiresLogin: c.Token != "" || c.Credential != "",
		}
	}
	builtIn := storetag.Catalog{Namespace: config.TableNamespace}
	i := slices.IndexFunc(g.options.Services, func(d service.Definition) bool { return d.Name == service.Iceberg })
	if i < 0 || !g.config.HTTP.ConsoleEnable || g.Addr() == nil {
		return builtIn
	}
	users, err := userListener(g.config, bound.Resolve(g.config.AdvertisedListeners))
	if err != nil {
		return builtIn // StartServices fails with the same error.
	}
	u := url.URL{Scheme: "http", Host: g.Addr().String(), Path: g.options.Services[i].Path}
	if g.config.HTTP.SSLEnable {
		u.Scheme = "https"
	}
	if local, err := netip.ParseAddrPort(u.Host); err == nil && local.Addr().IsUnspecified() {
		u.Host = kafka.HostPort(users.Host, local.Port())
	}
	builtIn.URL = u.String()
	builtIn.RequiresLogin = requiresLogin(g.config, users)
	return builtIn
}
