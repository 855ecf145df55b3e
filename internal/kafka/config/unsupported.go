package config

import (
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

// unsupportedFeature is an Apache Kafka feature that Moldau does not implement, with the keys that have no effect as a
// result.
type unsupportedFeature struct {
	// reason explains why the feature's keys have no effect. It is a clause for use in warnings and documentation.
	reason string
	// hint is advice for the operator. It is set only if ignoring the unsupported feature would endanger security or
	// data. If hint is set, configuring the feature is an error. Otherwise it only causes a warning.
	hint string
	// broker and group list the configuration keys of the unsupported feature, by resource type. A trailing *
	// matches any suffix.
	broker, group []string
}

// unsupportedFeatures lists the Kafka features that Moldau does not implement, with their configuration keys. A test in
// test/arch checks that these are exactly the keys that the code never reads. If two entries match a key, the first one
// applies.
var unsupportedFeatures = []unsupportedFeature{
	{
		reason: "Java classes are not supported",
		hint:   "Replace it with topic rules (moldau.topic.rule.NAME), as docs/operations/topic-rules.md describes.",
		broker: []string{"create.topic.policy.class.name", "alter.config.policy.class.name"},
	},
	{
		reason: "Java classes are not supported",
		hint: "Remove it, and map principals with ssl.principal.mapping.rules or " +
			"sasl.kerberos.principal.to.local.rules.",
		broker: []string{"principal.builder.class"},
	},
	{
		reason: "Java classes are not supported",
		hint:   "Remove it, and configure certificates with ssl.keystore.location and ssl.truststore.location.",
		broker: []string{"ssl.engine.factory.class"},
	},
	{
		reason: "Moldau uses Go's TLS implementation, and ssl.enabled.protocols selects the versions",
		broker: []string{
			"ssl.protocol", "ssl.provider", "security.providers", "ssl.keymanager.algorithm",
			"ssl.trustmanager.algorithm", "ssl.secure.random.implementation",
		},
	},
	{
		reason: "tiered storage is built in, and uses the listener between brokers",
		broker: []string{
			"remote.log.storage.manager.class.path", "remote.log.metadata.manager.class.path",
			"remote.log.metadata.manager.listener.name", "remote.log.metadata.custom.metadata.max.bytes",
		},
	},
	{
		reason: "Java classes are not supported",
		hint:   "Remove it only if the topic __remote_log_metadata lists all remote segments.",
		broker: []string{"remote.log.metadata.manager.class.name"},
	},
	{
		reason: "transfers are paced continuously, and indexes stay cached until their space is needed",
		broker: []string{
			"remote.log.manager.copy.quota.*", "remote.log.manager.fetch.quota.*", "remote.log.index.file.cache.ttl.ms",
			"remote.log.manager.thread.pool.size", "remote.log.manager.task.retry.jitter",
		},
	},
	{
		reason: "tickets and tokens are renewed at the first login after the window factor of their lifetime has " +
			"elapsed",
		broker: []string{
			"sasl.kerberos.kinit.cmd", "sasl.kerberos.ticket.renew.jitter", "sasl.kerberos.min.time.before.relogin",
			"sasl.login.refresh.window.jitter", "sasl.login.refresh.min.period.seconds",
			"sasl.login.refresh.buffer.seconds",
		},
	},
	{
		reason: "permissions come from ACLs, not from token scopes",
		broker: []string{"sasl.oauthbearer.scope.claim.name"},
	},
	{
		reason: "Java classes are not supported, so quotas apply by user and client ID",
		broker: []string{"client.quota.callback.class"},
	},
	{
		reason: "Java classes are not supported, and the equivalents of Apache Kafka's built-in classes are " +
			"always used",
		broker: []string{
			"group.share.assignors", "group.share.persister.class.name", "group.share.dlq.manager.class.name",
			"group.streams.assignors",
		},
		group: []string{"streams.assignor.name"},
	},
	{
		reason: "assignments are always computed on the coordinator's own threads",
		broker: []string{
			"group.consumer.assignor.offload.enable", "group.share.assignor.offload.enable",
			"group.streams.assignor.offload.enable",
		},
		group: []string{
			"consumer.assignor.offload.enable", "share.assignor.offload.enable", "streams.assignor.offload.enable",
		},
	},
	{
		reason: "communication between nodes does not use these timeouts and sizes",
		broker: []string{
			"controller.quorum.fetch.timeout.ms", "controller.quorum.election.backoff.max.ms",
			"controller.quorum.append.linger.ms",
			"controller.quorum.retry.backoff.ms", "controller.socket.timeout.ms", "replica.socket.receive.buffer.bytes",
			"log.dir.failure.timeout.ms",
		},
	},
	{
		reason: "metrics are served in Prometheus format at /metrics on moldau.http.listener, not through Java " +
			"reporters",
		broker: []string{"metric.reporters", "metrics.*", "kafka.metrics.*"},
	},
	{
		reason: "Moldau does not use these thread pools, queues and buffers",
		broker: []string{
			"num.io.threads", "num.network.threads", "background.threads", "queued.max.requests",
			"fetch.purgatory.purge.interval.requests",
			"producer.purgatory.purge.interval.requests", "delete.records.purgatory.purge.interval.requests",
			"offsets.load.buffer.size", "log.initial.task.delay.ms", "controller.performance.*",
			"server.max.startup.time.ms",
			"share.fetch.purgatory.purge.interval.requests", "share.coordinator.load.buffer.size",
			"transaction.state.log.load.buffer.size", "internal.metadata.*", "unstable.feature.versions.enable",
		},
	},
}

// markUnsupported sets Key.unsupported for each key of d that is listed in unsupportedFeatures. It returns d.
func (d *Def) markUnsupported(names func(*unsupportedFeature) []string) *Def {
	for i := range unsupportedFeatures {
		for _, name := range names(&unsupportedFeatures[i]) {
			prefix, all := strings.CutSuffix(name, "*")
			for j := range d.keys {
				k := &d.keys[j]
				if k.unsupported == nil && (k.Name == name || all && strings.HasPrefix(k.Name, prefix)) {
					k.unsupported = &unsupportedFeatures[i]
				}
			}
		}
	}
	return d
}

// UnsupportedReason returns the reason why Moldau ignores the key, or "" if the key is supported.
func (k *Key) UnsupportedReason() string {
	if k.unsupported == nil {
		return ""
	}
	return k.unsupported.reason
}

// missingFeature returns the unsupported feature that a value requires. It returns nil if the key is supported or if
// the value is empty, the default, or invalid.
func (k *Key) missingFeature(raw string) *unsupportedFeature {
	if k.unsupported == nil {
		return nil
	}
	value, err := k.Parse(raw)
	if err != nil || format(value) == "" || k.Default != nil && format(value) == format(k.Default) {
		return nil
	}
	return k.unsupported
}

// rejectedFeature returns the unsupported feature that a broker setting would enable, if enabling that feature is an
// error. It returns nil if the setting is supported or only causes a warning.
func rejectedFeature(name, raw string) *unsupportedFeature {
	base, _ := cutListenerPrefix(name)
	if k, ok := brokerDef.Lookup(base); ok {
		if l := k.missingFeature(raw); l != nil && l.hint != "" {
			return l
		}
	}
	return nil
}

// noEffect is the marker text that a broker adds to the DescribeConfigs documentation of a setting that it ignores. The
// reason follows it. Clients search for this text (see IneffectiveNote), so it must not change.
const noEffect = " has no effect here: "

// doc returns the documentation that DescribeConfigs reports for the key with the given value.
func (k *Key) doc(value any) string {
	if value != nil {
		if l := k.missingFeature(format(value)); l != nil {
			return k.Doc + " It" + noEffect + l.reason + "."
		}
	}
	return k.Doc
}

// IneffectiveNote reports whether the broker ignores a setting, according to the documentation string in its
// DescribeConfigs response. If so, it also returns a warning that gives the reason.
func IneffectiveNote(name, value, documentation string) (string, bool) {
	_, reason, ineffective := strings.Cut(documentation, noEffect)
	return name + "=" + value + noEffect + strings.TrimSuffix(reason, "."), ineffective
}

// Ineffective returns a message that lists the given settings that Moldau accepts but ignores, with the reason for
// each. It returns "" if there are none. It skips keys that d does not define.
func (d *Def) Ineffective(set map[string]string) string {
	names := map[*unsupportedFeature][]string{}
	for _, name := range sorts.SortedKeys(set) {
		k, ok := d.Lookup(name)
		for _, overridden := range brokerSynonyms(name, true) {
			// Map a per-listener key, such as listener.name.<listener>.<key>, to its base key.
			if !ok && d == brokerDef {
				k, ok = d.Lookup(overridden)
			}
		}
		if !ok {
			continue
		}
		if l := k.missingFeature(set[name]); l != nil && l.hint == "" {
			names[l] = append(names[l], name)
		}
	}
	var parts []string
	for i := range unsupportedFeatures {
		if keys := names[&unsupportedFeatures[i]]; keys != nil {
			parts = append(parts, strings.Join(keys, ", ")+" ("+unsupportedFeatures[i].reason+")")
		}
	}
	return strings.Join(parts, "; ")
}
