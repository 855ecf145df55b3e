package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/spelling"
)

// formerKeys maps the keys of earlier versions of Kafka and Moldau, and those of Confluent Platform, to hints.
var formerKeys = map[string]string{
	"zookeeper.connect": zookeeperHint,
	"port":              "set the port in listeners, for instance listeners=PLAINTEXT://:9092",
	"host.name": "set the host in listeners, for instance " +
		"listeners=PLAINTEXT://my.host:9092",
	"advertised.host.name":        "use advertised.listeners, for instance PLAINTEXT://my.host:9092",
	"advertised.port":             "use advertised.listeners, for instance PLAINTEXT://my.host:9092",
	"broker.id.generation.enable": "ids are no longer generated: set node.id",
	"reserved.broker.max.id":      "ids are no longer generated: set node.id",
	"inter.broker.protocol.version": "it was replaced by the cluster's metadata.version; " +
		"see `moldau features`",
	"log.message.format.version":        "Kafka 4.0 and later have only one record format; remove the line",
	"log.message.downconversion.enable": "Kafka 4.0 and later have only one record format; remove the line",
	"message.format.version":            "Kafka 4.0 and later have only one record format; remove the line",
	"log.message.timestamp.difference.max.ms": "use log.message.timestamp.before.max.ms and " +
		"log.message.timestamp.after.max.ms",
	"log.cleaner.io.max.bytes":               "use log.cleaner.io.max.bytes.per.second",
	"control.plane.listener.name":            "controllers have their own listener: use controller.listener.names",
	"controlled.shutdown.max.retries":        "controlled shutdown no longer uses retries; remove the line",
	"controlled.shutdown.retry.backoff.ms":   "controlled shutdown no longer uses retries; remove the line",
	"leader.imbalance.per.broker.percentage": "preferred leaders are elected whenever possible; remove the line",
	"password.encoder.secret": "passwords are stored in the metadata log; " +
		"remove the line and restrict access to metadata.log.dir",
	"password.encoder.old.secret": "passwords are stored in the metadata log; remove the line",
	"offsets.commit.required.acks": "offset commits are always acknowledged by all in-sync replicas; " +
		"remove the line",
	"metadata.log.max.record.bytes": "use metadata.log.max.record.bytes.between.snapshots",
	"log.cleaner.enable.compact":    "use log.cleanup.policy",
	"quota.producer.default": "set client quotas in the cluster instead, with `moldau quotas set " +
		"--default-client-id producer_byte_rate=...`",
	"quota.consumer.default": "set client quotas in the cluster instead, with `moldau quotas set " +
		"--default-client-id consumer_byte_rate=...`",
	"confluent.schema.registry.url": "schema IDs are validated against this cluster's _schemas topic; " +
		"while the external registry is running, set moldau.registry.url to its URL",
	"delegation.token.master.key":                "use delegation.token.secret.key",
	"transaction.partition.verification.enabled": "use transaction.partition.verification.enable",
	"group.coordinator.new.enable":               "the new group coordinator is always on; remove the line",
	"eligible.leader.replicas.enable": "it was replaced by the feature eligible.leader.replicas.version; " +
		"remove the line",
	"zookeeper.metadata.migration.enable": "migrate with a Kafka 3.9 cluster first; " +
		"this broker has no ZooKeeper",
	"moldau.iceberg.cpu.percent": "Iceberg tables now slow down while they delay producers; " +
		"remove the line, and see moldau.background.min.cpu.percent",
}

const zookeeperHint = "there is no ZooKeeper since Kafka 4.0: " +
	"set process.roles, node.id and controller.quorum.bootstrap.servers"

// pluginPrefixes are the key prefixes of plug-ins, config providers and listeners, under which unknown keys are
// expected.
var pluginPrefixes = []string{
	"listener.name.", "config.providers.", "rsm.config.", "rlmm.config.", "ssl.", "sasl.", ConnectPrefix,
}

// pluginKeys are read by Kafka plug-ins and are not in the broker's key table.
var pluginKeys = []string{
	SuperUsersKey, AllowIfNoACLKey, "quota.callback.static.produce",
}

// base64Line matches a line of base64 text. If a multi-line PEM value is pasted into a properties file, each such line
// is parsed as a key.
var base64Line = regexp.MustCompile(`^[A-Za-z0-9+/]{20,}$`)

// warnUnknown warns about an unknown key. As in Kafka, unknown keys do not prevent startup.
func (l *loader) warnUnknown(name string) {
	if slices.Contains(pluginKeys, name) ||
		slices.ContainsFunc(pluginPrefixes, func(p string) bool { return strings.HasPrefix(name, p) }) &&
			!isLikelyTypo(name) {
		return
	}
	where := l.origins[name]
	if where != "" {
		where = " (" + where + ")"
	}
	switch hint, former := formerKeys[name]; {
	case base64Line.MatchString(name):
		l.warn("A line%s is not a setting, and is not shown because it may be part of a private key: "+
			"end every line of a multi-line value except the last with \\", where)
		delete(l.explicit, name)
	case former:
		l.warn("%s%s has no effect: %s", name, where, hint)
	case strings.HasPrefix(name, "zookeeper."):
		l.warn("%s%s has no effect: %s", name, where, zookeeperHint)
	default:
		l.warn("%s%s is not a known configuration and has no effect%s", name, where, suggestion(name))
	}
}

// warnUnusedOverrides warns about listener overrides that apply to no listener. Such a mistake can leave a listener
// less secure than the operator intended.
func (l *loader) warnUnusedOverrides(b *Broker) {
	for _, name := range sorts.SortedKeys(l.explicit) {
		if reason := unusedOverrideReason(name, prefixNames(b)); reason != "" {
			l.warn("%s (%s) has no effect: %s", name, l.origins[name], reason)
		}
	}
}

// prefixNames returns the names that may follow the prefix listener.name.
func prefixNames(b *Broker) []string {
	return append(slices.Collect(maps.Keys(b.ListenerProtocols)), "HTTP")
}

// unusedOverrideReason explains why a per-listener setting (listener.name.<listener>.<key>) has no effect. It returns
// "" if the setting has an effect or is not a per-listener setting.
func unusedOverrideReason(name string, listeners []string) string {
	const jaas, forMechanism = "sasl.jaas.config", "it must be set as " +
		"listener.name.<listener>.<mechanism>.sasl.jaas.config"
	rest, override := strings.CutPrefix(name, "listener.name.")
	switch {
	case name == jaas:
		return forMechanism
	case !override:
		return ""
	case name != strings.ToLower(name):
		return "write the key in lower case"
	}
	reason := "it does not name a listener in listener.security.protocol.map"
	for _, listener := range listeners {
		key, ok := strings.CutPrefix(rest, strings.ToLower(listener)+".")
		_, known := staticKey(key)
		switch {
		case !ok:
		case key == jaas:
			reason = forMechanism
		case known || isMechanismKey(key):
			return ""
		default:
			reason = key + " is not a known configuration" + suggestion(key)
		}
	}
	return reason
}

// isMechanismKey reports whether name is a SASL mechanism followed by a known configuration key, as in
// plain.sasl.jaas.config. It returns false for ssl.* keys.
func isMechanismKey(name string) bool {
	mechanism, key, _ := strings.Cut(name, ".")
	_, known := staticKey(key)
	return known && !strings.HasPrefix(key, "ssl.") &&
		slices.Contains([]string{"plain", "scram-sha-256", "scram-sha-512", "oauthbearer", "gssapi"}, mechanism)
}

// isLikelyTypo reports whether name is within two edits of a broker key.
func isLikelyTypo(name string) bool {
	near, ok := brokerDef.Nearest(name)
	return ok && spelling.Distance(name, near, 3) < 3
}

// suggestion returns a message suffix that suggests the intended key for an unknown name, or "".
func suggestion(name string) string {
	if k, ok := topicDef.Lookup(name); ok {
		if len(k.Synonyms) > 0 {
			return ": it is a topic configuration; the broker-level default for all topics is " + k.Synonyms[0]
		}
		return ": it is a topic configuration"
	}
	def := brokerDef
	if strings.HasPrefix(name, "moldau.") {
		def = moldauDef
	}
	if near, ok := def.Nearest(name); ok {
		return "; did you mean " + near + "?"
	}
	return ""
}
