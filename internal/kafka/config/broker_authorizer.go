package config

import (
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
)

// StandardAuthorizer is the value of authorizer.class.name that has the cluster's ACLs enforced.
const StandardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// The keys of that authorizer. In Kafka they are a plug-in's, and so in no table.
const (
	SuperUsersKey   = "super.users"
	AllowIfNoACLKey = "allow.everyone.if.no.acl.found"
)

// Policy gives what a node with these settings, by their keys, allows beside its ACLs.
func Policy(set map[string]string) acl.Policy {
	return acl.Policy{
		Open: javaTrim(set["authorizer.class.name"]) == "", SuperUsers: principals(set[SuperUsersKey]),
		AllowIfNoACL: strings.EqualFold(javaTrim(set[AllowIfNoACLKey]), "true"),
	}
}

// auditKeys are the keys of the audit trail, which Kafka does not have.
var auditKeys = []Key{
	{
		Name: "moldau.audit.file", Type: String, Default: "", Importance: Medium, Own: true,
		Doc: "The file to which the node appends who did what from where, as lines of JSON. Empty is none.",
	},
	{
		Name: "moldau.audit.topic", Type: String, Default: "", Importance: Medium, Own: true,
		Doc: "The topic to which a broker writes the same, a record for each line. It is created if it is missing. Empty is none.",
	},
	{
		Name: "moldau.audit.max.bytes", Type: Long, Default: int64(1 << 30), Valid: atLeast(16 << 20), Importance: Low, Own: true,
		Doc: "How many bytes of the audit trail are kept: in the file and its nine predecessors together, and as retention.bytes of the topic when it is created.",
	},
	{
		Name: "moldau.audit.events", Type: List, Default: []string{"login", "denied", "change", "allowed"}, Importance: Low, Own: true,
		Valid: listOf{allowed: []string{"login", "denied", "change", "allowed", "describe", "cluster"}},
		Doc: "What the audit trail has: logins, failed ones too; whatever is denied; requests that change topics, groups, settings, users or rights; " +
			"and what is allowed, of which the rights to describe and CLUSTER_ACTION are kinds of their own.",
	},
	{
		Name: "moldau.audit.exclude.principals", Type: String, Default: "", Importance: Low, Own: true,
		Doc: "Principals, parted by semicolons, of whom the audit trail has only changes and what is denied.",
	},
	{
		Name: "moldau.audit.resource.prefixes", Type: List, Default: []string{}, Importance: Low, Own: true,
		Doc: "Of what is allowed, the audit trail has only resources whose names begin with one of these. Empty is all.",
	},
	{
		Name: "moldau.audit.repeat.interval.ms", Type: Long, Default: int64(60_000), Valid: atLeast(0), Importance: Low, Own: true,
		Doc: "An event that repeats is written at once, and then once in so many milliseconds with its count. 0 writes each. Changes are always written each.",
	},
}

// AuthorizerSettings are the values of the keys of the authorizer and the audit trail.
type AuthorizerSettings struct {
	HasAuthorizer          bool          // authorizer.class.name
	EarlyStartListeners    []string      // early.start.listeners, or else controller.listener.names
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
		AuditExcludePrincipals: principals(v.text("moldau.audit.exclude.principals")),
		AuditResourcePrefixes:  v.list("moldau.audit.resource.prefixes"),
		AuditRepeatInterval:    v.duration("moldau.audit.repeat.interval.ms", time.Millisecond),
	}
	if s.EarlyStartListeners == nil {
		s.EarlyStartListeners = v.list("controller.listener.names")
	}
	return s
}

// principals parts a list at its semicolons: the names of certificates have commas.
func principals(list string) (all []string) {
	for p := range strings.SplitSeq(list, ";") {
		if p = javaTrim(p); p != "" {
			all = append(all, p)
		}
	}
	return all
}

func checkAuthorizer(b *Broker) (errs []error) {
	require(&errs, !b.HasAuthorizer || b.values.text("authorizer.class.name") == StandardAuthorizer, about{"authorizer.class.name"},
		"Set "+StandardAuthorizer+", which is built in, and give the rights as ACLs.", "An authorizer that is a class of Java cannot run here")
	require(&errs, !b.HasAuthorizer || !slices.ContainsFunc(Policy(b.raw).SuperUsers, func(p string) bool { return !strings.Contains(p, ":") }), about{"authorizer.class.name"},
		"Write super.users=User:alice;User:bob.", "super.users names somebody without a type")
	require(&errs, b.AuditTopic == "" || kafka.ValidateTopicName(b.AuditTopic) == nil && !kafka.IsInternalTopic(b.AuditTopic), about{"moldau.audit.topic"},
		"Choose a name such as _audit.", "The audit trail needs a topic of its own, with a valid name")
	return errs
}
