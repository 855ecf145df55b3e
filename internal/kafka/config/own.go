package config

// ownKeys are the keys that Kafka does not have.
var ownKeys = []Key{
	{
		Name: "moldau.http.listener", Type: String, Default: "localhost:9080", Valid: hostPortText{}, Importance: Medium, Own: true,
		Doc: "Where the node serves /healthz, /readyz and /metrics over HTTP, as host:port, and its console as moldau.console.enable says. Empty serves nothing.",
	},
	{
		Name: "moldau.http.pprof", Type: Boolean, Default: false, Importance: Low, Own: true,
		Doc: "Whether moldau.http.listener also serves Go's profiles under /debug/pprof/. They tell much about the node: only for a listener that nobody else reaches.",
	},
	{
		Name: "moldau.network.epoll.enable", Type: Boolean, Default: true, Importance: Low, Own: true,
		Doc: "Whether the node serves TCP connections with its own epoll loop on Linux. If false, each connection has its own goroutines, as on other systems, which costs more CPU time. Disable it to rule out the loop as the cause of a problem.",
	},
	{
		Name: "moldau.sasl.jaas.file", Type: String, Importance: Low, Own: true,
		Doc: "A JAAS file with a section KafkaServer, for the mechanisms without sasl.jaas.config. -Djava.security.auth.login.config in KAFKA_OPTS sets it too.",
	},
	{
		Name: "moldau.sasl.kerberos.conf", Type: String, Default: "/etc/krb5.conf", Importance: Low, Own: true,
		Doc: "The file that names the realms of Kerberos and their KDCs. -Djava.security.krb5.conf in KAFKA_OPTS sets it too.",
	},
	{
		Name: "moldau.metrics.max.topics", Type: Int, Default: int32(1000), Valid: atLeast(0), Importance: Low, Own: true,
		Doc: "How many topics have series of their own in /metrics. The totals count all of them.",
	},
	{
		Name: "moldau.metrics.max.partitions", Type: Int, Default: int32(10000), Valid: atLeast(0), Importance: Low, Own: true,
		Doc: "How many partitions have series of their own in /metrics, of logs and, apart from these, of groups' lags.",
	},
	{
		Name: "moldau.metrics.max.groups", Type: Int, Default: int32(1000), Valid: atLeast(0), Importance: Low, Own: true,
		Doc: "How many groups have series of their own in /metrics.",
	},
	{
		Name: "moldau.metrics.max.client.series", Type: Int, Default: int32(20000), Valid: atLeast(0), Importance: Low, Own: true,
		Doc: "How many series of the metrics that clients push are in /metrics, of all clients together. One client has at most 2000.",
	},
	{
		Name: "moldau.telemetry.otlp.url", Type: String, Default: "", Valid: httpURL, Importance: Low, Own: true,
		Doc: "A receiver of OTLP over HTTP for the metrics that clients push, such as http://collector:4318/v1/metrics. Empty is none.",
	},
	{
		Name: "moldau.telemetry.otlp.headers", Type: Password, Importance: Low, Own: true,
		Doc: "Headers for moldau.telemetry.otlp.url, as in OTEL_EXPORTER_OTLP_HEADERS: name=value with commas between, such as Authorization=Bearer abc.",
	},
}

// hostPortText allows host:port and the empty text.
type hostPortText struct{}

func (hostPortText) Check(name string, value any) error {
	s, _ := value.(string)
	if _, _, ok := ParseHostPort(s); s != "" && !ok {
		return valueError(name, s, "Expected host:port, for instance localhost:9080")
	}
	return nil
}

func (hostPortText) String() string { return "host:port" }
