package config

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Type is the type of a key's value. The constants match the wire protocol.
type Type = kmsg.ConfigType

// These are the value types. The comments name the Go type that Key.Parse returns.
const (
	Boolean  = kmsg.ConfigTypeBoolean  // Boolean values are parsed to bool.
	String   = kmsg.ConfigTypeString   // String values are parsed to string.
	Int      = kmsg.ConfigTypeInt      // Int values are parsed to int32.
	Short    = kmsg.ConfigTypeShort    // Short values are parsed to int16.
	Long     = kmsg.ConfigTypeLong     // Long values are parsed to int64.
	Double   = kmsg.ConfigTypeDouble   // Double values are parsed to float64.
	List     = kmsg.ConfigTypeList     // List values are parsed to []string.
	Class    = kmsg.ConfigTypeClass    // Class values are Java class names, parsed to string.
	Password = kmsg.ConfigTypePassword // Password values are parsed to string and are never shown.
)

// Importance ranks keys in the documentation.
type Importance int8

// These are the importance levels.
const (
	High Importance = iota
	Medium
	Low
)

func (i Importance) String() string {
	return [...]string{"high", "medium", "low"}[i]
}

// Dynamic is the update mode of a broker key. It indicates whether the key can change without a restart.
type Dynamic int8

const (
	// ReadOnly keys cannot be updated dynamically. A change requires a restart.
	ReadOnly Dynamic = iota
	// PerBroker keys can be altered for one broker.
	PerBroker
	// ClusterWide keys can be altered for one broker or as a default for all brokers.
	ClusterWide
)

func (d Dynamic) String() string {
	return [...]string{"read-only", "per-broker", "cluster-wide"}[d]
}

// Key is one configuration key.
type Key struct {
	Name string
	Type Type
	// Default is the default value, in the type that Parse returns. Nil is Kafka's null.
	Default any
	// Required indicates that the key has no default and must be set for the node to start.
	Required   bool
	Validator  Validator // If Validator is nil, every value of the type is accepted.
	Importance Importance
	// Dynamic is the update mode. It applies only to broker keys.
	Dynamic Dynamic
	// Synonyms lists the broker keys that provide the default for this topic or group key, in order of precedence.
	Synonyms []string
	// Internal marks keys that are accepted but omitted from the documentation and from DescribeConfigs.
	Internal bool
	// MoldauOnly marks keys that Moldau has and Apache Kafka does not.
	MoldauOnly bool
	// Doc describes the effect and the unit of the value in a few sentences.
	Doc string

	// unsupported is the unimplemented Kafka feature that this key configures. It is nil if Moldau supports the key.
	unsupported *unsupportedFeature
}

// Sensitive reports whether the key's value must be hidden in DescribeConfigs responses and in logs.
func (k *Key) Sensitive() bool { return k.Type == Password }

// Def is an ordered table of configuration keys, like Kafka's ConfigDef.
type Def struct {
	keys  []Key
	index map[string]*Key
}

func newDef(areas ...[]Key) *Def {
	d := &Def{keys: slices.Concat(areas...)}
	d.index = make(map[string]*Key, len(d.keys))
	for i := range d.keys {
		d.index[d.keys[i].Name] = &d.keys[i]
	}
	return d
}

// Keys returns the configuration keys in table order. The caller must not modify the slice.
func (d *Def) Keys() []Key { return d.keys }

// Lookup finds a key by its exact name.
func (d *Def) Lookup(name string) (*Key, bool) {
	k, ok := d.index[name]
	return k, ok
}

var (
	brokerDef = newDef(
		serverKeys, kraftKeys, networkKeys, replicationKeys, logKeys, cleanerKeys,
		groupCoordinatorKeys, shareKeys, transactionKeys, quotaKeys, metricsKeys,
		sslKeys, saslKeys, oauthKeys, tokenKeys, remoteKeys,
	).markUnsupported(func(l *unsupportedFeature) []string { return l.broker })
	moldauDef = newDef(moldauKeys, restartKeys, balancerKeys, scrubKeys, objectStoreKeys, sslFileKeys,
		backupKeys, backgroundKeys, icebergKeys, httpKeys, connectKeys, sqlKeys, auditKeys, disklessKeys)
	// dynamicQuotaDef holds the broker keys that exist only as dynamic configs.
	dynamicQuotaDef = newDef(dynamicQuotaKeys)
	topicDef        = newDef(topicKeys, schemaKeys, icebergTopicKeys, disklessTopicKeys, queueTopicKeys)
	groupDef        = newDef(groupKeys, queueGroupKeys).markUnsupported(
		func(l *unsupportedFeature) []string { return l.group })
	clientMetricsDef = newDef(clientMetricsKeys)
)

// BrokerKeys returns Apache Kafka's server.properties keys.
func BrokerKeys() *Def { return brokerDef }

// MoldauKeys returns the server.properties keys that only Moldau has. Their names start with "moldau.".
func MoldauKeys() *Def { return moldauDef }

// DynamicQuotaKeys returns the broker's replication throttle keys. They can be set only dynamically, not in
// server.properties.
func DynamicQuotaKeys() *Def { return dynamicQuotaDef }

// TopicKeys returns the topic keys.
func TopicKeys() *Def { return topicDef }

// GroupKeys returns the keys of consumer, share and streams groups.
func GroupKeys() *Def { return groupDef }

// ClientMetricsKeys returns the keys of a client-metrics subscription (KIP-714).
func ClientMetricsKeys() *Def { return clientMetricsDef }
