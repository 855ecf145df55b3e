package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/propfile"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/client/properties"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
)

// These are the keys that only a standalone worker has.
const (
	requireLoginKey = "moldau.connect.require.login"
	superUsersKey   = "moldau.connect.super.users"
	allowIfNoACLKey = "moldau.connect.allow.everyone.if.no.acl.found"
)

func standaloneSettings() []connect.Setting {
	settings := []connect.Setting{
		{Name: "bootstrap.servers", Required: true, Doc: "The brokers of the Kafka cluster."},
		{Name: "listeners", Type: connect.SettingList, Default: "http://:8083", Doc: "The URLs of the REST API."},
		{Name: "admin.listeners", Type: connect.SettingList, Doc: "The only URLs that serve /admin, if it is set."},
		{Name: "rest.advertised.host.name", Doc: "The host in the worker's ID."},
		{Name: "rest.advertised.port", Type: connect.SettingInt, Min: 1, Doc: "The port in the worker's ID."},
		{Name: "rest.advertised.listener", Doc: "The scheme of the listener from which the worker's ID is derived."},
		{Name: "access.control.allow.origin", Doc: "The origins that may send cross-origin requests."},
		{
			Name: "rest.extension.classes", Support: connect.Unsupported,
			Doc: "Clients log in as Kafka users if security.protocol uses SASL.",
		},
		{Name: requireLoginKey, Type: connect.SettingBool, Doc: "Whether clients of the REST API must log in."},
		{Name: superUsersKey, Doc: "The brokers' super.users."},
		{Name: allowIfNoACLKey, Type: connect.SettingBool, Default: "false", Doc: "The brokers' setting of that name."},
	}
	for _, name := range []string{
		"security.protocol", "ssl.*", "sasl.*", "moldau.ssl.*", "socket.connection.setup.timeout.ms",
		"listeners.https.*", "moldau.http.*",
	} {
		settings = append(settings, connect.Setting{Name: name})
	}
	for _, name := range []string{
		"client.*", "request.timeout.ms", "retry.backoff.*", "reconnect.backoff.*", "connections.max.idle.ms",
		"metadata.*", "*.buffer.bytes", "access.control.allow.methods",
	} {
		settings = append(settings, connect.Setting{Name: name, Support: connect.Ignored})
	}
	return settings
}

// Standalone is a worker outside a node, which works with any Kafka cluster.
type Standalone struct {
	// File is the path of a properties file like Kafka's connect-distributed.properties.
	File string
	// Overrides holds settings of the form key=value, which take precedence over the file.
	Overrides []string
	Plugins   catalog.Catalog
	Logger    *slog.Logger
	// Level is the level of Logger, which the REST API can change.
	Level *slog.LevelVar
}

// Run runs the worker until ctx ends. It returns an error if the worker cannot start, or if an operator must act.
func (o Standalone) Run(ctx context.Context) error {
	s, err := o.loadSettings()
	if err != nil {
		return err
	}
	clients := access.Clients{Properties: s.worker.Properties, Environment: map[string]string{}}
	for _, name := range []string{"KAFKA_OPTS", "KRB5_CONFIG", "KRB5CCNAME"} {
		clients.Environment[name] = os.Getenv(name)
	}
	security, err := properties.ParseSecurity(s.worker.Properties, properties.Access{Getenv: os.Getenv})
	if err != nil {
		return err
	}
	cluster, err := clusterOf(s, security)
	if err != nil {
		return err
	}
	httpConfig, err := httpConfigOf(s)
	if err != nil {
		return err
	}
	client, err := clients.NewClient(nil)
	if err != nil {
		return err
	}
	defer client.Close()
	var ports ports
	defer ports.close()
	if err := ports.listen(ctx, s, o.Logger); err != nil {
		return err
	}
	devices := service.NewHost(service.Options{Config: httpConfig, Cluster: cluster, Logger: o.Logger})
	defer devices.Close()
	if s.hasOpenAPI() {
		cluster.Mechanisms = nil
	}
	var i *instance
	host := service.NewHost(service.Options{
		Config: httpConfig, Cluster: cluster, Logger: o.Logger, HostNames: ports.hostNames(s),
		Services: service.Services{{
			Name: Name, ErrorBody: errorBody, Open: func(*service.Host) (service.Handler, error) { return i, nil },
		}},
	})
	defer host.Close()
	id := ports.workerID(s)
	permissions := newRemotePermissions(s, client, host.RequiresLogin())
	i = blueprint{
		id: id, settings: s, plugins: o.Plugins, host: host, devices: devices, memoryPercent: 85, level: o.Level,
		clients:     func() access.Clients { return clients },
		permissions: permissions, remote: permissions.cluster,
		// Without a certificate, the worker can do no more than a device that connects to the brokers itself.
		rejectsAnonymous: security.HasCertificate() && !s.Bool(anonymousDevicesKey),
	}.build()
	ports.serve(host, i)
	o.Logger.Info("The Connect worker is starting", "worker", id, "url", ports.url(), "login", host.RequiresLogin())
	return i.Worker.Run(ctx)
}

func (o Standalone) loadSettings() (*settings, error) {
	text, err := os.ReadFile(o.File)
	if err != nil {
		return nil, err
	}
	given, err := propfile.ParseMap(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.File, err)
	}
	for _, override := range o.Overrides {
		key, value, ok := config.CutSetting(override)
		if !ok {
			return nil, fmt.Errorf("the override %s does not have the form key=value", config.WithoutValue(override))
		}
		given[key] = value
	}
	values := map[string]string{environmentKey: "HOME,AWS_*,AZURE_*,GOOGLE_*"}
	for key, value := range given {
		values[key] = strings.TrimSpace(value)
	}
	warnOfUnusedKeys(o.Logger, values, standaloneSettings())
	s, err := parseSettings(values, standaloneSettings())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.File, err)
	}
	return s, nil
}

// dialTimeout limits the connections with which users log in.
const dialTimeout = 10 * time.Second

// hasOpenAPI reports whether the operator has turned off the logins of the REST API. Devices must still log in.
func (s *settings) hasOpenAPI() bool { return s.IsSet(requireLoginKey) && !s.Bool(requireLoginKey) }

// clusterOf describes how devices and the users of the REST API log in.
//
// Differs from Kafka: if a worker logs in to Kafka, clients of its REST API must log in as Kafka users, unless
// moldau.connect.require.login is false. In Kafka, every client that reaches the port has the worker's permissions.
func clusterOf(s *settings, security *properties.Security) (service.Cluster, error) {
	values := s.worker.Properties
	seeds := properties.Seeds(values["bootstrap.servers"])
	cluster := service.Cluster{
		Brokers: strings.Join(seeds, ","), SubjectClaim: values["sasl.oauthbearer.sub.claim.name"],
		UserOpts: func(context.Context, string, netip.Addr) []kgo.Opt {
			return []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.Dialer(security.Dialer(dialTimeout))}
		},
	}
	switch {
	case security.SASL != nil:
		cluster.Mechanisms = append(scramMechanisms(), "PLAIN", "OAUTHBEARER")
	case s.hasOpenAPI():
	case s.Bool(requireLoginKey):
		return cluster, errors.New(requireLoginKey + " needs a listener with SASL: change security.protocol")
	case security.HasCertificate():
		return cluster, errors.New("every client that can reach the REST API would have the permissions of the " +
			"worker's certificate: connect to a listener with SASL, or set " + requireLoginKey + "=false")
	}
	return cluster, nil
}

func httpConfigOf(s *settings) (config.HTTP, error) {
	overrides := []string{"moldau.http.allowed.origins=" + s.String("access.control.allow.origin")}
	own := s.WithPrefix("moldau.http.")
	for _, key := range sorts.SortedKeys(own) {
		overrides = append(overrides, "moldau.http."+key+"="+own[key])
	}
	static, _, err := config.Load(config.Sources{Overrides: overrides})
	if err != nil {
		return config.HTTP{}, err
	}
	return static.Broker.HTTP, nil
}

// advertisedHost returns the name by which other machines reach a listener.
func advertisedHost(s *settings, bound string) string {
	if addr, err := netip.ParseAddr(bound); bound == "" || err == nil && addr.IsUnspecified() {
		bound = config.Hostname()
	}
	return cmp.Or(s.String("rest.advertised.host.name"), bound)
}
