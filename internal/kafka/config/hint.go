package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// formerKeys were keys of earlier Kafka versions, or are Confluent's, with what to do today.
var formerKeys = map[string]string{
	"zookeeper.connect":                          zookeeperHint,
	"port":                                       "set the port in listeners, for instance listeners=PLAINTEXT://:9092",
	"host.name":                                  "set the host in listeners, for instance listeners=PLAINTEXT://my.host:9092",
	"advertised.host.name":                       "use advertised.listeners, for instance PLAINTEXT://my.host:9092",
	"advertised.port":                            "use advertised.listeners, for instance PLAINTEXT://my.host:9092",
	"broker.id.generation.enable":                "ids are no longer generated: set node.id",
	"reserved.broker.max.id":                     "ids are no longer generated: set node.id",
	"inter.broker.protocol.version":              "the cluster's metadata.version takes its place; see `features` of the command line",
	"log.message.format.version":                 "there is one record format since Kafka 4.0; remove the line",
	"log.message.downconversion.enable":          "there is one record format since Kafka 4.0; remove the line",
	"message.format.version":                     "there is one record format since Kafka 4.0; remove the line",
	"log.message.timestamp.difference.max.ms":    "use log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms",
	"log.cleaner.io.max.bytes":                   "use log.cleaner.io.max.bytes.per.second",
	"control.plane.listener.name":                "controllers have their own listener: use controller.listener.names",
	"controlled.shutdown.max.retries":            "a controlled shutdown is one request now; remove the line",
	"controlled.shutdown.retry.backoff.ms":       "a controlled shutdown is one request now; remove the line",
	"leader.imbalance.per.broker.percentage":     "preferred leaders are elected whenever possible; remove the line",
	"password.encoder.secret":                    "passwords are stored in the metadata log; remove the line and guard metadata.log.dir",
	"password.encoder.old.secret":                "passwords are stored in the metadata log; remove the line",
	"offsets.commit.required.acks":               "offset commits are always acknowledged by all in-sync replicas; remove the line",
	"metadata.log.max.record.bytes":              "use metadata.log.max.record.bytes.between.snapshots",
	"log.cleaner.enable.compact":                 "use log.cleanup.policy",
	"quota.producer.default":                     "set client quotas in the cluster instead, with `moldau quotas set --default-client-id producer_byte_rate=...`",
	"quota.consumer.default":                     "set client quotas in the cluster instead, with `moldau quotas set --default-client-id consumer_byte_rate=...`",
	"confluent.schema.registry.url":              "ids are checked against this cluster's _schemas; while that registry runs, name it in moldau.registry.url",
	"delegation.token.master.key":                "use delegation.token.secret.key",
	"transaction.partition.verification.enabled": "use transaction.partition.verification.enable",
	"group.coordinator.new.enable":               "the new group coordinator is always on; remove the line",
	"eligible.leader.replicas.enable":            "the feature eligible.leader.replicas.version takes its place; remove the line",
	"zookeeper.metadata.migration.enable":        "migrate with a Kafka 3.9 cluster first; this broker has no ZooKeeper",
}

const zookeeperHint = "there is no ZooKeeper since Kafka 4.0: set process.roles, node.id and controller.quorum.bootstrap.servers"

// freePrefixes begin names that belong to plug-ins, providers or listeners.
var freePrefixes = []string{
	"listener.name.", "config.providers.", "rsm.config.", "rlmm.config.", "ssl.", "sasl.",
}

// freeKeys are read by plug-ins of Kafka and are no keys of the node itself.
var freeKeys = []string{
	SuperUsersKey, AllowIfNoACLKey, "quota.callback.static.produce",
}

// base64Line is what becomes a name when PEM is pasted into a file of properties.
var base64Line = regexp.MustCompile(`^[A-Za-z0-9+/]{20,}$`)

// unknown warns of a name that is no key. Kafka starts with such too.
func (l *loader) unknown(name string) {
	if slices.Contains(freeKeys, name) ||
		slices.ContainsFunc(freePrefixes, func(p string) bool { return strings.HasPrefix(name, p) }) && !nearly(name) {
		return
	}
	where := l.origins[name]
	if where != "" {
		where = " (" + where + ")"
	}
	switch hint, former := formerKeys[name]; {
	case base64Line.MatchString(name):
		l.warn("A line%s is no setting, and is not shown since it may be of a private key: end all but the last line of a value with \\", where)
		delete(l.explicit, name)
	case former:
		l.warn("%s%s has no effect: %s", name, where, hint)
	case strings.HasPrefix(name, "zookeeper."):
		l.warn("%s%s has no effect: %s", name, where, zookeeperHint)
	default:
		l.warn("%s%s is not a known configuration and has no effect%s", name, where, meant(name))
	}
}

// idleOverrides warns of what is meant for a listener and reaches none: it stays more open than its
// operator believes.
func (l *loader) idleOverrides(b *Broker) {
	listeners := append(slices.Collect(maps.Keys(b.ListenerProtocols)), "HTTP")
	for _, name := range slices.Sorted(maps.Keys(l.explicit)) {
		if why := whyIdle(name, listeners); why != "" {
			l.warn("%s (%s) has no effect: %s", name, l.origins[name], why)
		}
	}
}

// whyIdle is empty for a name that has an effect, or is not meant for a listener.
func whyIdle(name string, listeners []string) string {
	const jaas, forMechanism = "sasl.jaas.config", "it counts only as listener.name.<listener>.<mechanism>.sasl.jaas.config"
	rest, override := strings.CutPrefix(name, "listener.name.")
	switch {
	case name == jaas:
		return forMechanism
	case !override:
		return ""
	case name != strings.ToLower(name):
		return "write it in small letters"
	}
	why := "it names none of the listeners of listener.security.protocol.map"
	for _, listener := range listeners {
		key, ok := strings.CutPrefix(rest, strings.ToLower(listener)+".")
		_, known := staticKey(key)
		switch {
		case !ok:
		case key == jaas:
			why = forMechanism
		case known || ofMechanism(key):
			return ""
		default:
			why = key + " is not a known configuration" + meant(key)
		}
	}
	return why
}

// ofMechanism reports whether a name is a key of logins behind the name of a mechanism.
func ofMechanism(name string) bool {
	mechanism, key, _ := strings.Cut(name, ".")
	_, known := staticKey(key)
	return known && !strings.HasPrefix(key, "ssl.") && slices.Contains([]string{"plain", "scram-sha-256", "scram-sha-512", "oauthbearer", "gssapi"}, mechanism)
}

// nearly tells of a name with a free prefix that it is a typing error.
func nearly(name string) bool {
	near, ok := brokerDef.Nearest(name)
	return ok && distance(name, near, 3) < 3
}

// meant suggests what a misspelled name may have meant.
func meant(name string) string {
	if k, ok := topicDef.Lookup(name); ok {
		if len(k.Synonyms) > 0 {
			return ": it is a topic's configuration; the broker's default for all topics is " + k.Synonyms[0]
		}
		return ": it is a topic's configuration"
	}
	if near, ok := brokerDef.Nearest(name); ok {
		return "; did you mean " + near + "?"
	}
	return ""
}
