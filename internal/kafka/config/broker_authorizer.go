package config

import (
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
)

// StandardAuthorizer is the value of authorizer.class.name that enables ACL enforcement.
const StandardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// These are the keys of StandardAuthorizer. Kafka treats them as plug-in keys, so they are not in any key table.
const (
	SuperUsersKey   = "super.users"
	AllowIfNoACLKey = "allow.everyone.if.no.acl.found"
)

// Policy returns the authorization policy that the given broker settings define in addition to the ACLs.
func Policy(set map[string]string) acl.Policy {
	return acl.Policy{
		Open: javaTrim(set["authorizer.class.name"]) == "", SuperUsers: splitPrincipals(set[SuperUsersKey]),
		AllowIfNoACL: strings.EqualFold(javaTrim(set[AllowIfNoACLKey]), "true"),
	}
}

// auditKeys are the keys of the audit log, which Kafka does not have.
var auditKeys = []Key{
	{
		Name: "moldau.audit.file", Type: String, Default: "", Importance: Medium, MoldauOnly: true,
		Doc: "The file to which the node appends audit events as JSON lines. If empty, no audit file is written.",
	},
	{
		Name: "moldau.audit.topic", Type: String, Default: "", Importance: Medium, MoldauOnly: true,
		Doc: "The topic to which the broker writes audit events, one record per event. " +
			"The topic is created if it does not exist. If empty, no audit topic is written.",
	},
	{
		Name:       "moldau.audit.max.bytes",
		Type:       Long,
		Default:    int64(1 << 30),
		Validator:  atLeast(16 << 20),
		Importance: Low,
		MoldauOnly: true,
		Doc: "The maximum size in bytes of the audit log. The limit covers the audit file and its nine rotated files " +
			"together, and is used as retention.bytes when the audit topic is created.",
	},
	{
		Name:       "moldau.audit.events",
		Type:       List,
		Default:    []string{"login", "denied", "change", "allowed"},
		Importance: Low,
		MoldauOnly: true,
		Validator:  listOf{allowed: []string{"login", "denied", "change", "allowed", "describe", "cluster"}},
		Doc: "The event types to audit: login (including failures), denied, change (to topics, groups, " +
			"configurations, users or ACLs) and allowed. " +
			"Allowed describe and CLUSTER_ACTION operations have their own types, describe and cluster.",
	},
	{
		Name: "moldau.audit.exclude.principals", Type: String, Default: "", Importance: Low, MoldauOnly: true,
		Doc: "A semicolon-separated list of principals for which only changes and denied operations are audited.",
	},
	{
		Name: "moldau.audit.resource.prefixes", Type: List, Default: []string{}, Importance: Low, MoldauOnly: true,
		Doc: "Allowed operations are audited only for resources whose names start with one of these prefixes. " +
			"If empty, all resources are audited.",
	},
	{
		Name:       "moldau.audit.repeat.interval.ms",
		Type:       Long,
		Default:    int64(60_000),
		Validator:  atLeast(0),
		Importance: Low,
		MoldauOnly: true,
		Doc: "The interval in milliseconds over which repeated audit events are aggregated. The first event is " +
			"written immediately, and repeats are written once per interval with a count. 0 disables aggregation. " +
			"Changes are never aggregated.",
	},
}

// AuthorizerSettings holds the values of the authorizer and audit log keys.
type AuthorizerSettings struct {
	HasAuthorizer          bool          // authorizer.class.name
	EarlyStartListeners    []string      // early.start.listeners; defaults to controller.listener.names
	AuditFile              string        // moldau.audit.file
	AuditTopic             string        // moldau.audit.topic
	AuditMaxBytes          int64         // moldau.audit.max.bytes
	AuditEvents            []string      // moldau.audit.events
	AuditExcludePrincipals []string      // moldau.audit.exclude.principals
	AuditResourcePrefixes  []string      // moldau.audit.resource.prefixes
	AuditRepeatInterval    time.Duration // moldau.audit.repeat.interval.ms
}

func authorizerSettings(v values) AuthorizerSettings {
	s := AuthorizerSettings{
		HasAuthorizer:          v.text("authorizer.class.name") != "",
		EarlyStartListeners:    v.list("early.start.listeners"),
		AuditFile:              v.text("moldau.audit.file"),
		AuditTopic:             v.text("moldau.audit.topic"),
		AuditMaxBytes:          v.int64("moldau.audit.max.bytes"),
		AuditEvents:            v.list("moldau.audit.events"),
		AuditExcludePrincipals: splitPrincipals(v.text("moldau.audit.exclude.principals")),
		AuditResourcePrefixes:  v.list("moldau.audit.resource.prefixes"),
		AuditRepeatInterval:    v.duration("moldau.audit.repeat.interval.ms", time.Millisecond),
	}
	if s.EarlyStartListeners == nil {
		s.EarlyStartListeners = v.list("controller.listener.names")
	}
	return s
}

// splitPrincipals splits a list of principals at semicolons. Commas cannot be used, because distinguished names contain
// them.
func splitPrincipals(list string) (all []string) {
	for p := range strings.SplitSeq(list, ";") {
		p = javaTrim(p)
		if p != "" {
			all = append(all, p)
		}
	}
	return all
}

func checkAuthorizer(b *Broker) (errs []error) {
	require(&errs, !b.HasAuthorizer || b.values.text("authorizer.class.name") == StandardAuthorizer,
		keyNames{"authorizer.class.name"},
		"Set "+StandardAuthorizer+", which is built in, and grant permissions with ACLs.",
		"A custom Java authorizer class is not supported")
	require(&errs, !b.HasAuthorizer ||
		!slices.ContainsFunc(Policy(b.raw).SuperUsers, func(p string) bool { return !strings.Contains(p, ":") }),
		keyNames{"authorizer.class.name"},
		"Write super.users=User:alice;User:bob.", "super.users contains a principal without a type")
	require(&errs,
		b.AuditTopic == "" || kafka.ValidateTopicName(b.AuditTopic) == nil && !kafka.IsCoordinatorTopic(b.AuditTopic),
		keyNames{"moldau.audit.topic"},
		"Choose a name such as _audit.", "The audit topic must have a valid name and must not be an internal topic")
	return errs
}
