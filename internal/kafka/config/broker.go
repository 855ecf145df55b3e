package config

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/saslconfig"
	"moldau.dev/moldau/internal/kafka/tableconfig"
)

// Broker is the effective configuration of this node: the static configuration from Load, with the dynamic
// configurations applied by ResolveBroker. It is immutable. There is one embedded struct per area. Each field is named
// after its key, without the unit if the field is a time.Duration.
type Broker struct {
	NodeID       kafka.NodeID // node.id
	IsBroker     bool         // IsBroker is true if process.roles contains "broker".
	IsController bool         // IsController is true if process.roles contains "controller".
	Rack         string       // broker.rack; empty if the broker has no rack.

	// Listeners are all listeners of the node, including the controller listeners.
	Listeners []Listener
	// ControllerListenerNames are the names of the controller's listeners.
	ControllerListenerNames []string
	// AdvertisedListeners are the endpoints advertised to clients, one for each listener that is not a controller
	// listener. Port 0 stands for the port that the operating system assigned.
	AdvertisedListeners []Listener
	// AdvertisedControllerListeners are the controller endpoints advertised to other nodes.
	AdvertisedControllerListeners []Listener
	// InterBrokerListener is the name of the listener that other brokers connect to.
	InterBrokerListener string
	// ListenerProtocols maps every known listener name to its protocol.
	ListenerProtocols map[string]SecurityProtocol
	// ListenerErrors describes the entries of the dynamic configuration that are missing from Listeners or
	// AdvertisedListeners because they are invalid.
	ListenerErrors []error
	// SSL holds the TLS settings of the listeners.
	SSL SSLSettings

	LogDirs      []string // log.dirs, or log.dir
	CordonedDirs []string // cordoned.log.dirs, with "*" expanded
	MetadataDir  string   // metadata.log.dir; defaults to the first entry of LogDirs

	Voters           []Voter  // controller.quorum.voters
	BootstrapServers []string // controller.quorum.bootstrap.servers
	// OwnBootstrapServers holds the entries of BootstrapServers that are this node's controller listener.
	OwnBootstrapServers []string
	InitialScramUsers   string // moldau.initial.scram.users

	MaxConnectionsPerIPOverrides map[string]int // max.connections.per.ip.overrides
	RebalanceProtocols           []string       // group.coordinator.rebalance.protocols, in lower case

	NetworkEpollEnable bool // moldau.network.epoll.enable

	HTTPListener string // moldau.http.listener as host:port; empty disables HTTP.
	HTTPPprof    bool   // moldau.http.pprof
	HTTP         HTTP
	// MetricsMaxTopics, MetricsMaxPartitions and MetricsMaxGroups are the values of moldau.metrics.max.*.
	MetricsMaxTopics, MetricsMaxPartitions, MetricsMaxGroups int

	ServerSettings
	AuthorizerSettings
	TelemetrySettings
	KRaftSettings
	RestartSettings
	NetworkSettings
	ReplicationSettings
	QuotaSettings
	LogSettings
	CleanerSettings
	ScrubSettings
	Store   StoreSettings
	Backup  BackupSettings
	Iceberg tableconfig.Broker
	// BackgroundMinCPUPercent is moldau.background.min.cpu.percent.
	BackgroundMinCPUPercent int
	GroupCoordinatorSettings
	ShareSettings
	TransactionSettings

	Balancer BalancerSettings

	// SASL holds the SASL settings without per-listener overrides. SASLOf applies the overrides.
	SASL             saslconfig.Settings
	DelegationTokens DelegationTokens

	// TopicDefaults is the configuration of a topic without overrides. It holds the values of broker keys such as
	// message.max.bytes and log.segment.bytes.
	TopicDefaults *Topic

	groupDefaults *Group

	values values
	raw    map[string]string // raw maps each explicitly set key to its unparsed value.
}

// Value returns the effective value of a broker key as text. It returns false if the value is null or the key is
// unknown. It also returns sensitive values, because callers need them to connect.
func (b *Broker) Value(name string) (string, bool) {
	if v := b.values[name]; v != nil {
		return format(v), true
	}
	raw, ok := b.raw[name]
	return raw, ok
}

// ListenerValue returns a key's value for one listener:
// listener.name.<listener>.<name> if set, else the value of the key itself.
// With a SASL mechanism, name is "<mechanism>.<key>", both parts in lower case.
func (b *Broker) ListenerValue(listener, name string) (string, bool) {
	if raw, ok := b.raw["listener.name."+strings.ToLower(listener)+"."+name]; ok {
		return raw, true
	}
	return b.Value(name)
}

// Raw returns a copy of all explicitly set values, static and dynamic, by key.
func (b *Broker) Raw() map[string]string { return maps.Clone(b.raw) }

// newBroker builds a Broker from values that have been validated individually. The errors describe values that are
// invalid in combination. Even with errors, it returns a partially filled Broker.
func newBroker(v values, raw map[string]string) (*Broker, []error) {
	b, errs := newBrokerWithoutListeners(v, raw)
	return b, append(errs, b.setListeners(v)...)
}

func newBrokerWithoutListeners(v values, raw map[string]string) (*Broker, []error) {
	b := &Broker{
		NodeID:                   kafka.NodeID(v.int("node.id")),
		IsBroker:                 slices.Contains(v.list("process.roles"), "broker"),
		IsController:             slices.Contains(v.list("process.roles"), "controller"),
		Rack:                     v.text("broker.rack"),
		ControllerListenerNames:  v.list("controller.listener.names"),
		BootstrapServers:         v.list("controller.quorum.bootstrap.servers"),
		NetworkEpollEnable:       v.bool("moldau.network.epoll.enable"),
		HTTPListener:             v.text("moldau.http.listener"),
		HTTP:                     httpSettings(v, raw),
		InitialScramUsers:        v.text("moldau.initial.scram.users"),
		HTTPPprof:                v.bool("moldau.http.pprof"),
		MetricsMaxTopics:         v.int("moldau.metrics.max.topics"),
		MetricsMaxPartitions:     v.int("moldau.metrics.max.partitions"),
		MetricsMaxGroups:         v.int("moldau.metrics.max.groups"),
		ServerSettings:           serverSettings(v),
		AuthorizerSettings:       authorizerSettings(v),
		KRaftSettings:            kraftSettings(v),
		RestartSettings:          restartSettings(v),
		NetworkSettings:          networkSettings(v),
		ReplicationSettings:      replicationSettings(v),
		QuotaSettings:            quotaSettings(v),
		LogSettings:              logSettings(v),
		CleanerSettings:          cleanerSettings(v),
		ScrubSettings:            scrubSettings(v),
		Store:                    storeSettings(v, raw),
		Backup:                   backupSettings(v, raw),
		Iceberg:                  icebergSettings(v),
		BackgroundMinCPUPercent:  v.int("moldau.background.min.cpu.percent"),
		GroupCoordinatorSettings: groupCoordinatorSettings(v),
		ShareSettings:            shareSettings(v),
		TransactionSettings:      transactionSettings(v),
		values:                   v,
		raw:                      raw,
	}
	for _, p := range v.list("group.coordinator.rebalance.protocols") {
		b.RebalanceProtocols = append(b.RebalanceProtocols, strings.ToLower(p))
	}
	b.TopicDefaults = newTopic(topicValues(v, nil))
	b.groupDefaults = newGroup(groupValues(v, nil))
	b.SSL = sslSettings(v, raw)
	b.Balancer = balancerSettings(v)
	b.SASL, b.DelegationTokens = saslSettings(v), tokenSettings(v)
	b.setDirs(v)
	b.HTTP.SQL = sqlSettings(v, b)
	var errs []error
	var err error
	if b.Voters, err = parseVoters(v.list("controller.quorum.voters")); err != nil {
		errs = append(errs, withKey(err, "controller.quorum.voters"))
	}
	if err := b.setIPOverrides(v); err != nil {
		errs = append(errs, withKey(err, "max.connections.per.ip.overrides"))
	}
	if err := b.setTelemetry(v); err != nil {
		errs = append(errs, err)
	}
	return b, errs
}

func (b *Broker) setDirs(v values) {
	b.LogDirs = v.list("log.dirs")
	if b.LogDirs == nil {
		b.LogDirs = v.list("log.dir")
	}
	b.CordonedDirs = v.list("cordoned.log.dirs")
	if slices.Contains(b.CordonedDirs, "*") {
		b.CordonedDirs = b.LogDirs
	}
	b.MetadataDir = v.text("metadata.log.dir")
	if b.MetadataDir == "" && len(b.LogDirs) > 0 {
		b.MetadataDir = b.LogDirs[0]
	}
}

func (b *Broker) setIPOverrides(v values) error {
	const name = "max.connections.per.ip.overrides"
	m, err := parseCSVMap(name, v.text(name))
	if err != nil {
		return err
	}
	b.MaxConnectionsPerIPOverrides = make(map[string]int, len(m))
	for ip, limit := range m {
		n, err := strconv.ParseInt(limit, 10, 32)
		if err != nil {
			return messageError("%s: the limit %q of %s is not a number", name, limit, ip)
		}
		if !hostCharacters.MatchString(ip) {
			return messageError("%s contains invalid addresses : %s", name, ip)
		}
		b.MaxConnectionsPerIPOverrides[ip] = int(n)
	}
	return nil
}
