package config

import (
	"regexp"
	"slices"
	"strings"
)

// dynamicKey finds a broker key that can be altered while the node runs.
func dynamicKey(name string) (*Key, bool) {
	if k, ok := dynamicQuotaDef.Lookup(name); ok {
		return k, true
	}
	k, ok := staticKey(name)
	return k, ok && k.Dynamic != ReadOnly
}

// isStartupOnly reports whether name is a read-only moldau.* key, super.users or allow.everyone.if.no.acl.found. These
// keys are read only at startup, but Kafka does not define them as broker keys and so accepts dynamic values for them.
//
// Differs from Kafka: setting super.users or allow.everyone.if.no.acl.found dynamically is rejected, and
// DescribeConfigs omits an existing dynamic value. Kafka accepts and shows these values, but keeps using the static
// ones.
func isStartupOnly(name string) bool {
	base, _ := cutListenerPrefix(name)
	k, own := moldauDef.Lookup(base)
	return own && k.Dynamic == ReadOnly && !isListenerPEMFileKey(name) || name == SuperUsersKey ||
		name == AllowIfNoACLKey
}

// isListenerPEMFileKey reports whether name is the key of one listener's key file or certificate file.
func isListenerPEMFileKey(name string) bool {
	base, isOverride := cutListenerPrefix(name)
	return isOverride && (base == sslKeyFile || base == sslCertificateFile)
}

// isSASLKey reports whether name is a sasl.* key, with or without the prefixes of a listener and a mechanism.
//
// Differs from Kafka: a dynamic change of a sasl.* key needs the prefix of a listener that is not open yet, because a
// listener reads these keys only once. Kafka also accepts some of them without a prefix.
func isSASLKey(name string) bool {
	base, isOverride := cutListenerPrefix(name)
	return strings.HasPrefix(base, "sasl.") || isOverride && strings.Contains(base, ".sasl.")
}

// isReadOnly reports whether name is a known key that requires a restart. Unknown keys may be set dynamically, because
// they may belong to plug-ins.
func isReadOnly(name string) bool {
	_, dynamic := dynamicKey(name)
	_, known := brokerDef.Lookup(name)
	return known && !dynamic
}

// storeKeys are the key store and trust store keys. They can be updated dynamically only with a listener prefix.
var storeKeys = map[string]bool{
	"ssl.keystore.type": true, "ssl.keystore.location": true, "ssl.keystore.password": true,
	"ssl.key.password": true, "ssl.keystore.key": true, "ssl.keystore.certificate.chain": true,
	"ssl.truststore.type": true, "ssl.truststore.location": true, "ssl.truststore.password": true,
	"ssl.truststore.certificates": true,
}

// clusterLevelListenerKeys lists the listener settings that may also be set as dynamic cluster-wide defaults. Other
// listener settings can be changed only per broker.
var clusterLevelListenerKeys = map[string]bool{
	"max.connections": true, "max.connection.creation.rate": true, "num.network.threads": true,
}

// mechanismKeys lists the keys that are set per SASL mechanism, as listener.name.<listener>.<mechanism>.<key>.
var mechanismKeys = []string{
	"sasl.jaas.config", "sasl.login.callback.handler.class", "sasl.login.class",
	"sasl.server.callback.handler.class", "connections.max.reauth.ms",
}

var listenerPrefix = regexp.MustCompile(`^listener\.name\.[^.]*\.(.*)$`)

// cutListenerPrefix returns the key that a listener override refers to, and reports whether name is an override.
func cutListenerPrefix(name string) (base string, isOverride bool) {
	if m := listenerPrefix.FindStringSubmatch(name); m != nil {
		return m[1], true
	}
	return name, false
}

// isPerBrokerOnly reports whether a key cannot be set as a cluster-wide default.
func isPerBrokerOnly(name string) bool {
	if k, ok := brokerDef.Lookup(name); ok {
		return k.Dynamic == PerBroker
	}
	base, isOverride := cutListenerPrefix(name)
	return isOverride && !clusterLevelListenerKeys[base] || name == dynamicAdvertisedKey
}

var synonymGroups = [][]string{
	{"log.roll.ms", "log.roll.hours"},
	{"log.roll.jitter.ms", "log.roll.jitter.hours"},
	{"log.retention.ms", "log.retention.minutes", "log.retention.hours"},
}

// brokerSynonyms returns the synonyms of a broker key in order of precedence, such as log.retention.ms and
// log.retention.hours. If listeners is true and name has a listener prefix, the result includes the key without the
// prefix.
func brokerSynonyms(name string, listeners bool) []string {
	for _, group := range synonymGroups {
		if slices.Contains(group, name) {
			return group
		}
	}
	if name == "log.flush.interval.ms" {
		return []string{name, "log.flush.scheduler.interval.ms"}
	}
	if base, isOverride := cutListenerPrefix(name); listeners && isOverride {
		for _, key := range mechanismKeys {
			if strings.HasSuffix(base, key) {
				return []string{name, key}
			}
		}
		return []string{name, base}
	}
	return []string{name}
}
