package config

import (
	"maps"
	"slices"
	"strings"
)

// lack is a part of Apache Kafka that this node does without, and the keys that are for
// nothing as long as it does.
type lack struct {
	// why ends a sentence that says that a key has no effect.
	why string
	// instead says what to do. It is there where nobody must believe that a key does what it
	// says, since security or data rest on it: to set the key is refused. What has none is
	// harmless, and worth a warning.
	instead string
	// broker, topic and group are the keys, by their tables. A * at the end
	// stands for any rest.
	broker, topic, group []string
}

// lacks names every key whose value nobody reads, and only those: a test of test/arch
// compares the list with the code. Of two that match a key the first one counts.
var lacks = []lack{
	{
		why: "classes of Java cannot run here", instead: "Remove it only if every topic may be created.",
		broker: []string{"create.topic.policy.class.name"},
	},
	{
		why: "classes of Java cannot run here", instead: "Remove it only if every configuration may be changed.",
		broker: []string{"alter.config.policy.class.name"},
	},
	{
		why: "classes of Java cannot run here", instead: "Remove it, and name users by ssl.principal.mapping.rules or sasl.kerberos.principal.to.local.rules.",
		broker: []string{"principal.builder.class"},
	},
	{
		why: "classes of Java cannot run here", instead: "Remove it, and name the certificates by ssl.keystore.location and ssl.truststore.location.",
		broker: []string{"ssl.engine.factory.class"},
	},
	{
		why: "TLS is Go's, whose versions ssl.enabled.protocols chooses",
		broker: []string{
			"ssl.protocol", "ssl.provider", "security.providers", "ssl.keymanager.algorithm", "ssl.trustmanager.algorithm", "ssl.secure.random.implementation",
		},
	},
	{
		why: "there is no tiered storage yet", instead: "Remove it, and give log.dirs room for all that is kept.",
		broker: []string{"remote.log.storage.system.enable"},
	},
	{
		why:    "there is no tiered storage yet",
		broker: []string{"remote.*", "log.local.retention.*", "log.remote.copy.lag.*", "follower.fetch.last.tiered.offset.enable"},
		topic:  []string{"remote.*", "local.retention.*"},
	},
	{
		why: "a ticket or a token is renewed by the first login after the window factor of its life",
		broker: []string{
			"sasl.kerberos.kinit.cmd", "sasl.kerberos.ticket.renew.jitter", "sasl.kerberos.min.time.before.relogin",
			"sasl.login.refresh.window.jitter", "sasl.login.refresh.min.period.seconds", "sasl.login.refresh.buffer.seconds",
		},
	},
	{
		why:    "rights come from ACLs, not from the scopes of tokens",
		broker: []string{"sasl.oauthbearer.scope.claim.name"},
	},
	{
		why:    "classes of Java cannot run here, so that quotas go by user and client id",
		broker: []string{"client.quota.callback.class"},
	},
	{
		why:    "two-phase commit (KIP-939) is not offered, as in Apache Kafka 4.4",
		broker: []string{"transaction.two.phase.commit.enable"},
	},
	{
		why: "classes of Java cannot run here, and what Apache Kafka has built in is built in",
		broker: []string{
			"group.share.assignors", "group.share.persister.class.name", "group.share.dlq.manager.class.name",
			"group.streams.assignors", "group.streams.topology.description.plugin.class",
		},
		group: []string{"streams.assignor.name"},
	},
	{
		why:    "assignments are computed by the coordinator's own threads",
		broker: []string{"group.consumer.assignor.offload.enable", "group.share.assignor.offload.enable", "group.streams.assignor.offload.enable"},
		group:  []string{"consumer.assignor.offload.enable", "share.assignor.offload.enable", "streams.assignor.offload.enable"},
	},
	{
		why: "the nodes of a cluster do without these times and sizes",
		broker: []string{
			"controller.quorum.fetch.timeout.ms", "controller.quorum.election.backoff.max.ms", "controller.quorum.append.linger.ms",
			"controller.quorum.retry.backoff.ms", "controller.socket.timeout.ms", "replica.socket.receive.buffer.bytes",
			"log.dir.failure.timeout.ms",
		},
	},
	{
		why:    "metrics are served for Prometheus, at /metrics of moldau.http.listener, and not by classes of Java",
		broker: []string{"metric.reporters", "metrics.*", "kafka.metrics.*"},
	},
	{
		why: "this node does without these threads, queues and buffers",
		broker: []string{
			"num.io.threads", "num.network.threads", "background.threads", "queued.max.requests", "fetch.purgatory.purge.interval.requests",
			"producer.purgatory.purge.interval.requests", "delete.records.purgatory.purge.interval.requests",
			"offsets.load.buffer.size", "log.initial.task.delay.ms", "controller.performance.*", "server.max.startup.time.ms",
			"share.fetch.purgatory.purge.interval.requests", "share.coordinator.load.buffer.size",
			"transaction.state.log.load.buffer.size", "internal.metadata.*", "unstable.*",
		},
	},
}

// without notes at the keys of a table what they lack.
func (d *Def) without(names func(*lack) []string) *Def {
	for i := range lacks {
		for _, name := range names(&lacks[i]) {
			prefix, all := strings.CutSuffix(name, "*")
			for j := range d.keys {
				if k := &d.keys[j]; k.lack == nil && (k.Name == name || all && strings.HasPrefix(k.Name, prefix)) {
					k.lack = &lacks[i]
				}
			}
		}
	}
	return d
}

// Lack says why this node does not read the key; it is empty if it does.
func (k *Key) Lack() string {
	if k.lack == nil {
		return ""
	}
	return k.lack.why
}

// lacking gives what it would take for a value to have an effect; nil if it has one, or asks
// for nothing: one that is empty, the default, or refused anyway.
func (k *Key) lacking(raw string) *lack {
	if k.lack == nil {
		return nil
	}
	value, err := k.Parse(raw)
	if err != nil || format(value) == "" || k.Default != nil && format(value) == format(k.Default) {
		return nil
	}
	return k.lack
}

// refusing returns the lack for which a setting of a broker, or of one of its listeners, is refused; nil
// if it is not.
func refusing(name, raw string) *lack {
	base, _ := listenerBase(name)
	if k, ok := brokerDef.Lookup(base); ok {
		if l := k.lacking(raw); l != nil && l.instead != "" {
			return l
		}
	}
	return nil
}

const noEffect = " has no effect here: "

// doc is the documentation of a key with this value, as DescribeConfigs answers it.
func (k *Key) doc(value any) string {
	if value != nil {
		if l := k.lacking(format(value)); l != nil {
			return k.Doc + " It" + noEffect + l.why + "."
		}
	}
	return k.Doc
}

// IdleSetting reads from the documentation that a broker gives with a value whether it does
// nothing about it, and says so.
func IdleSetting(name, value, documentation string) (string, bool) {
	_, why, idle := strings.Cut(documentation, noEffect)
	return name + "=" + value + noEffect + strings.TrimSuffix(why, "."), idle
}

// Ineffective names what is set and has no effect on this node, with the reasons; it is empty
// if everything has. What is not in the table is not judged.
func (d *Def) Ineffective(set map[string]string) string {
	names := map[*lack][]string{}
	for _, name := range slices.Sorted(maps.Keys(set)) {
		k, ok := d.Lookup(name)
		for _, overridden := range brokerSynonyms(name, true) { // By a listener.
			if !ok && d == brokerDef {
				k, ok = d.Lookup(overridden)
			}
		}
		if !ok {
			continue
		}
		if l := k.lacking(set[name]); l != nil && l.instead == "" {
			names[l] = append(names[l], name)
		}
	}
	var parts []string
	for i := range lacks {
		if of := names[&lacks[i]]; of != nil {
			parts = append(parts, strings.Join(of, ", ")+" ("+lacks[i].why+")")
		}
	}
	return strings.Join(parts, "; ")
}
