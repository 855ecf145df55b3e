package manifest

import (
	"fmt"
	"io"
	"slices"

	"go.yaml.in/yaml/v3"

	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// Manifest is the desired configuration of a cluster. A section is nil if the files do not have it. The cluster's
// resources of that kind are then neither read nor changed.
type Manifest struct {
	Topics   List[Topic]      `json:"topics,omitzero"   yaml:"topics,omitempty"`
	Settings *ClusterSettings `json:"settings,omitzero" yaml:"settings,omitempty"`
	Users    List[User]       `json:"users,omitzero"    yaml:"users,omitempty"`
	ACLs     List[ACL]        `json:"acls,omitzero"     yaml:"acls,omitempty"`
	Quotas   List[Quota]      `json:"quotas,omitzero"   yaml:"quotas,omitempty"`
	Schemas  List[Schema]     `json:"schemas,omitzero"  yaml:"schemas,omitempty"`

	Connectors List[Connector] `json:"connectors,omitzero" yaml:"connectors,omitempty"`
	SQL        List[Statement] `json:"sql,omitzero"        yaml:"sql,omitempty"`
	Mirrors    List[Mirror]    `json:"mirrors,omitzero"    yaml:"mirrors,omitempty"`

	// skippedSQL holds the section sql if Only has left it out. Its topics and subjects must still not be pruned.
	skippedSQL List[Statement]
}

// Only returns a manifest that has only the given sections of m.
func (m *Manifest) Only(sections []Kind) *Manifest {
	only := &Manifest{skippedSQL: m.SQL}
	for _, section := range sections {
		switch section {
		case Topics:
			only.Topics = m.Topics
		case BrokerSettings:
			only.Settings = m.Settings
		case Users:
			only.Users = m.Users
		case ACLs:
			only.ACLs = m.ACLs
		case Quotas:
			only.Quotas = m.Quotas
		case Schemas:
			only.Schemas = m.Schemas
		case Connectors:
			only.Connectors = m.Connectors
		case SQL:
			only.SQL = m.SQL
			only.skippedSQL = nil
		case Mirrors:
			only.Mirrors = m.Mirrors
		}
	}
	return only
}

// List is a section of a manifest. An empty list differs from a missing one, because only the former can be pruned.
type List[T any] []T

// IsZero reports whether the section is missing. It makes the YAML encoder keep an empty list.
func (l List[T]) IsZero() bool { return l == nil }

// Topic describes a topic. If Partitions or ReplicationFactor is zero, a new topic gets the cluster's default and an
// existing topic keeps its value.
type Topic struct {
	Name              string   `json:"name"                       yaml:"name"`
	Partitions        int      `json:"partitions,omitzero"        yaml:"partitions,omitempty"`
	ReplicationFactor int      `json:"replicationFactor,omitzero" yaml:"replicationFactor,omitempty"`
	Settings          Settings `json:"settings,omitempty"         yaml:"settings,omitempty"`

	at Position
}

// ClusterSettings holds the dynamic broker settings.
type ClusterSettings struct {
	// Cluster holds the defaults for all brokers.
	Cluster Settings `json:"cluster,omitempty" yaml:"cluster,omitempty"`
	// Brokers holds the settings of single brokers by node ID.
	Brokers map[int32]Settings `json:"brokers,omitempty" yaml:"brokers,omitempty"`
}

// Settings maps configuration keys to their values.
type Settings map[string]Value

// Value is the value of a setting or a quota.
type Value struct {
	Text string

	at Position
}

// MarshalText implements encoding.TextMarshaler.
func (v Value) MarshalText() ([]byte, error) { return []byte(v.Text), nil }

// MarshalYAML implements yaml.Marshaler. It writes numbers and Booleans without quotes.
func (v Value) MarshalYAML() (any, error) {
	node := &yaml.Node{Kind: yaml.ScalarNode, Value: v.Text}
	if tag := node.ShortTag(); tag != "!!int" && tag != "!!bool" && (tag != "!!float" || scalarText(node) != v.Text) {
		node.Tag = "!!str"
	}
	return node, nil
}

// User describes the SCRAM credentials of a user. A user without a password must already exist.
type User struct {
	Name string `json:"name" yaml:"name"`
	// Mechanism is SCRAM-SHA-256 or SCRAM-SHA-512. Empty means both.
	Mechanism string `json:"mechanism,omitempty" yaml:"mechanism,omitempty"`
	// Iterations is the number of hash iterations. If it is zero, an existing credential keeps its value.
	Iterations int `json:"iterations,omitzero" yaml:"iterations,omitempty"`
	// PasswordEnv names the environment variable that holds the password.
	PasswordEnv string `json:"passwordEnv,omitempty" yaml:"passwordEnv,omitempty"`

	// password is empty if the file names no source for it, or if the environment variable is not set.
	password string
	at       Position
}

// ACL describes one ACL for each combination of operation, resource and host.
type ACL struct {
	Principal string `json:"principal" yaml:"principal"`
	// Permission is allow or deny. Empty means allow.
	Permission       string   `json:"permission,omitempty"       yaml:"permission,omitempty"`
	Operations       []string `json:"operations"                 yaml:"operations,flow"`
	Topics           []string `json:"topics,omitempty"           yaml:"topics,omitempty,flow"`
	Groups           []string `json:"groups,omitempty"           yaml:"groups,omitempty,flow"`
	TransactionalIDs []string `json:"transactionalIds,omitempty" yaml:"transactionalIds,omitempty,flow"`
	DelegationTokens []string `json:"delegationTokens,omitempty" yaml:"delegationTokens,omitempty,flow"`
	Users            []string `json:"users,omitempty"            yaml:"users,omitempty,flow"`
	Mirrors          []string `json:"mirrors,omitempty"          yaml:"mirrors,omitempty,flow"`
	Cluster          bool     `json:"cluster,omitzero"           yaml:"cluster,omitempty"`
	// Prefixed treats the names of the resources as prefixes.
	Prefixed bool `json:"prefixed,omitzero" yaml:"prefixed,omitempty"`
	// Hosts lists IP addresses or ranges. Empty means all hosts.
	Hosts []string `json:"hosts,omitempty" yaml:"hosts,omitempty,flow"`

	// bindings holds the combinations.
	bindings []acl.Binding
	at       Position
}

// Quota describes the client quotas of one entity. The name admin.DefaultEntity selects the default entity.
type Quota struct {
	User     string   `json:"user,omitempty"     yaml:"user,omitempty"`
	ClientID string   `json:"clientId,omitempty" yaml:"clientId,omitempty"`
	IP       string   `json:"ip,omitempty"       yaml:"ip,omitempty"`
	Limits   Settings `json:"limits"             yaml:"limits"`

	at Position
}

// Schema describes one version of a subject, or its compatibility level, or both. A subject may have several entries,
// which are registered in the order of the list. An entry without a subject sets the registry's default level.
type Schema struct {
	Subject string `json:"subject,omitempty" yaml:"subject,omitempty"`
	// Version, if not zero, is the number by which references in the manifest name this entry. The registry may assign
	// another number, for example if the manifest was exported from a subject with deleted versions.
	Version       int    `json:"version,omitzero"        yaml:"version,omitempty"`
	Compatibility string `json:"compatibility,omitempty" yaml:"compatibility,omitempty"`
	// Type is avro, protobuf or json. It is empty if the entry has no schema.
	Type       string      `json:"type,omitempty"       yaml:"type,omitempty"`
	References []Reference `json:"references,omitempty" yaml:"references,omitempty"`
	Text       string      `json:"schema,omitempty"     yaml:"schema,omitempty"`

	at Position
}

// Reference maps a name that a schema uses to a version of another subject. Version zero selects the subject's last
// entry in the manifest or, if it has none, its latest version in the registry.
type Reference struct {
	Name    string `json:"name"             yaml:"name"`
	Subject string `json:"subject"          yaml:"subject"`
	Version int    `json:"version,omitzero" yaml:"version,omitempty"`
}

// Connector describes a connector of Kafka Connect.
type Connector struct {
	Name string `json:"name" yaml:"name"`
	// State is running, paused or stopped. If it is empty, a new connector runs and an existing one keeps its state.
	State string `json:"state,omitempty" yaml:"state,omitempty"`
	// Config and SecretEnv together are the whole configuration. SecretEnv maps keys to the environment variables that
	// hold their values.
	Config    Settings `json:"config"              yaml:"config"`
	SecretEnv Settings `json:"secretEnv,omitempty" yaml:"secretEnv,omitempty"`

	// values is the configuration for the worker. It lacks the secrets whose environment variables are not set.
	values map[string]string
	at     Position
}

// Statement describes streams, tables, types and INSERT queries of the SQL service.
type Statement struct {
	// Text holds one or more SQL statements.
	Text string `json:"statement" yaml:"statement"`
	// Properties holds the session's properties, such as auto.offset.reset.
	Properties Settings `json:"properties,omitempty" yaml:"properties,omitempty"`

	definitions []*definition
}

// Mirror describes a mirror. [mirrortag.Spec] explains the fields. It has no state, because only an operator may fail
// over or restart a mirror.
type Mirror struct {
	Name string `json:"name" yaml:"name"`
	// Source and SecretEnv together are the client properties for the source cluster. SecretEnv maps keys to the
	// environment variables that hold their values.
	Source    Settings `json:"source"              yaml:"source"`
	SecretEnv Settings `json:"secretEnv,omitempty" yaml:"secretEnv,omitempty"`

	Topics             []string `json:"topics,omitempty"            yaml:"topics,omitempty,flow"`
	ExcludeTopics      []string `json:"excludeTopics,omitempty"     yaml:"excludeTopics,omitempty,flow"`
	Groups             []string `json:"groups,omitempty"            yaml:"groups,omitempty,flow"`
	ExcludeGroups      []string `json:"excludeGroups,omitempty"     yaml:"excludeGroups,omitempty,flow"`
	ACLs               bool     `json:"acls,omitzero"               yaml:"acls,omitempty"`
	SkipSchemas        bool     `json:"skipSchemas,omitzero"        yaml:"skipSchemas,omitempty"`
	SkipDefinitions    bool     `json:"skipDefinitions,omitzero"    yaml:"skipDefinitions,omitempty"`
	AllowMissedDeletes bool     `json:"allowMissedDeletes,omitzero" yaml:"allowMissedDeletes,omitempty"`
	ReplicationFactor  int      `json:"replicationFactor,omitzero"  yaml:"replicationFactor,omitempty"`
	// Throttle is in bytes per second.
	Throttle int64 `json:"throttle,omitzero" yaml:"throttle,omitempty"`
	// SyncInterval is a duration such as 5s.
	SyncInterval string `json:"syncInterval,omitempty" yaml:"syncInterval,omitempty"`

	// spec lacks the secrets whose environment variables are not set.
	spec mirrortag.Spec
	at   Position
}

// WriteYAML writes the manifest in the format that Parse reads. It never writes passwords.
func (m *Manifest) WriteYAML(w io.Writer) error {
	encoder := yaml.NewEncoder(w)
	encoder.SetIndent(2)
	if err := encoder.Encode(m); err != nil {
		return err
	}
	return encoder.Close()
}

// Kind is a kind of resource. Except for TopicSettings, each kind is named after its section.
type Kind string

// These are the kinds of resources.
const (
	Topics Kind = "topics"
	// TopicSettings stands for the settings of the topics that the manifest lists.
	TopicSettings  Kind = "topic-settings"
	BrokerSettings Kind = "settings"
	Users          Kind = "users"
	ACLs           Kind = "acls"
	Quotas         Kind = "quotas"
	Schemas        Kind = "schemas"
	Connectors     Kind = "connectors"
	SQL            Kind = "sql"
	Mirrors        Kind = "mirrors"
)

// Sections returns the kinds that are sections of a manifest.
func Sections() []Kind {
	return []Kind{Topics, BrokerSettings, Users, ACLs, Quotas, Schemas, Connectors, SQL, Mirrors}
}

// PrunableKinds returns the kinds that a plan can prune.
func PrunableKinds() []Kind { return slices.Insert(Sections(), 1, TopicSettings) }

// ParseKinds converts names to kinds. Each name must be one of allowed.
func ParseKinds(names []string, allowed []Kind) ([]Kind, error) {
	var known []string
	for _, kind := range allowed {
		known = append(known, string(kind))
	}
	var kinds []Kind
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, withSuggestion(fmt.Errorf("%q is not a kind of resource", name), name, known)
		}
		kinds = append(kinds, Kind(name))
	}
	return kinds, nil
}

// section returns the section that describes resources of this kind.
func (k Kind) section() Kind {
	if k == TopicSettings {
		return Topics
	}
	return k
}

// sections returns the sections that the manifest has.
func (m *Manifest) sections() []Kind {
	has := map[Kind]bool{
		Topics:         m.Topics != nil,
		BrokerSettings: m.Settings != nil,
		Users:          m.Users != nil,
		ACLs:           m.ACLs != nil,
		Quotas:         m.Quotas != nil,
		Schemas:        m.Schemas != nil,
		Connectors:     m.Connectors != nil,
		SQL:            m.SQL != nil,
		Mirrors:        m.Mirrors != nil,
	}
	return slices.DeleteFunc(Sections(), func(k Kind) bool { return !has[k] })
}
