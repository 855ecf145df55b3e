package config

// moldauKeys are the configuration keys that Moldau has and Apache Kafka does not.
var moldauKeys = []Key{
	{
		Name:       "moldau.http.listener",
		Type:       String,
		Default:    "localhost:9080",
		Validator:  hostPortValidator{},
		Importance: Medium,
		MoldauOnly: true,
		Doc: "The host:port on which the node serves /healthz, /readyz and /metrics over HTTP, and the console if " +
			"moldau.console.enable allows it. If empty, the listener is disabled.",
	},
	{
		Name: "moldau.http.pprof", Type: Boolean, Default: false, Importance: Low, MoldauOnly: true,
		Doc: "Whether moldau.http.listener serves Go profiles under /debug/pprof/. " +
			"Profiles reveal internal details, so enable this only on a listener that untrusted clients cannot reach.",
	},
	{
		Name: dynamicAdvertisedKey, Type: List, Validator: listOf{allowNull: true}, Importance: Medium,
		Dynamic: PerBroker, MoldauOnly: true,
		Doc: "The addresses that clients connect to for the listeners that were added without a restart, each as " +
			"NAME://host:port. It extends advertised.listeners, which cannot change while the broker runs. " +
			"It can be set only dynamically.",
	},
	{
		Name: "moldau.network.epoll.enable", Type: Boolean, Default: true, Importance: Low, MoldauOnly: true,
		Doc: "Whether the node serves TCP connections with its own epoll loop on Linux. If false, each connection " +
			"has its own goroutines, as on other systems, which costs more CPU time. " +
			"Disable it to rule out the loop as the cause of a problem.",
	},
	{
		Name: "moldau.initial.scram.users", Type: Password, Importance: Low, MoldauOnly: true,
		Doc: "The first SCRAM users of a cluster that forms without moldau format, separated by semicolons, each as " +
			"SCRAM-SHA-512=[name=alice,password=secret]. It has no effect on an existing cluster, or on a static " +
			"quorum of several voters.",
	},
	{
		Name: "moldau.failure.detection.timeout.ms", Type: Int, Default: int32(2000), Validator: atLeast(0),
		Importance: Medium, MoldauOnly: true,
		Doc: "The time in milliseconds after which the controllers fence a broker that does not respond to their " +
			"probes. 0 disables the probes, so that only broker.session.timeout.ms applies. " +
			"The default is 0 if broker.session.timeout.ms is set.",
	},
	{
		Name: "moldau.demotion.auto.enable", Type: Boolean, Default: true, Importance: Medium, Dynamic: ClusterWide,
		MoldauOnly: true,
		Doc: "Whether the active controller demotes a node whose disk hangs, whose links are broken, that has " +
			"lost the object store, or that has become very slow. If false, it only reports such nodes.",
	},
	{
		Name: "moldau.sasl.jaas.file", Type: String, Importance: Low, MoldauOnly: true,
		Doc: "A JAAS file with a KafkaServer section, used for mechanisms that have no sasl.jaas.config. " +
			"It can also be set with -Djava.security.auth.login.config in KAFKA_OPTS.",
	},
	{
		Name: "moldau.sasl.kerberos.conf", Type: String, Default: "/etc/krb5.conf", Importance: Low, MoldauOnly: true,
		Doc: "The Kerberos configuration file, which lists the realms and their KDCs. " +
			"It can also be set with -Djava.security.krb5.conf in KAFKA_OPTS.",
	},
	{
		Name:       "moldau.metrics.max.topics",
		Type:       Int,
		Default:    int32(1000),
		Validator:  atLeast(0),
		Importance: Low,
		MoldauOnly: true,
		Doc:        "The maximum number of topics with per-topic series in /metrics. Totals always include all topics.",
	},
	{
		Name:       "moldau.metrics.max.partitions",
		Type:       Int,
		Default:    int32(10000),
		Validator:  atLeast(0),
		Importance: Low,
		MoldauOnly: true,
		Doc: "The maximum number of partitions with per-partition series in /metrics. " +
			"The limit applies separately to log metrics and to group lag metrics.",
	},
	{
		Name:       "moldau.metrics.max.groups",
		Type:       Int,
		Default:    int32(1000),
		Validator:  atLeast(0),
		Importance: Low,
		MoldauOnly: true,
		Doc:        "The maximum number of groups with per-group series in /metrics.",
	},
	{
		Name:       "moldau.metrics.max.client.series",
		Type:       Int,
		Default:    int32(20000),
		Validator:  atLeast(0),
		Importance: Low,
		MoldauOnly: true,
		Doc: "The maximum total number of series in /metrics for metrics that clients push. " +
			"Each client is limited to 2000 series.",
	},
	{
		Name:       "moldau.telemetry.otlp.url",
		Type:       String,
		Default:    "",
		Validator:  httpURL,
		Importance: Low,
		MoldauOnly: true,
		Doc: "The OTLP/HTTP endpoint to which client metrics are forwarded, such as " +
			"http://collector:4318/v1/metrics. If empty, they are not forwarded.",
	},
	{
		Name: "moldau.telemetry.otlp.headers", Type: Password, Importance: Low, MoldauOnly: true,
		Doc: "The HTTP headers for moldau.telemetry.otlp.url as comma-separated name=value pairs, such as " +
			"Authorization=Bearer abc. The format is that of OTEL_EXPORTER_OTLP_HEADERS.",
	},
}

// hostPortValidator accepts host:port and the empty string.
type hostPortValidator struct{}

func (hostPortValidator) Check(name string, value any) error {
	s, _ := value.(string)
	if _, _, ok := ParseHostPort(s); s != "" && !ok {
		return valueError(name, s, "Expected host:port, for instance localhost:9080")
	}
	return nil
}

func (hostPortValidator) String() string { return "host:port" }
