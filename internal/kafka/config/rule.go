package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// checkConsistency validates the constraints between keys. Kafka runs the same checks at startup and for every dynamic
// change.
func checkConsistency(b *Broker, v values) []error {
	errs := checkGroupDefaults(v)
	for _, rule := range []func(*Broker) []error{checkID, checkRoles, checkBrokerListeners, checkAuthorizer} {
		errs = append(errs, rule(b)...)
	}
	return append(errs, checkSizesAndTimeouts(b, v)...)
}

// keyNames lists the configuration keys that one validation rule checks against each other.
type keyNames []string

// require appends a validation error to errs if the condition ok is false. The error holds Kafka's message, the
// configuration keys involved and a hint.
func require(errs *[]error, ok bool, keys keyNames, hint, format string, args ...any) {
	if !ok {
		*errs = append(*errs, &Error{Reason: fmt.Sprintf(format, args...), Keys: keys, Hint: hint})
	}
}

// checkSizesAndTimeouts validates the broker's size and time settings, such as log retention and buffer sizes,
// including the constraints between them.
func checkSizesAndTimeouts(b *Broker, v values) []error {
	var errs []error
	retention := v.retentionMs()
	require(&errs, v.rollMs() >= 1, keyNames{"log.roll.ms"}, "Set 1 or more, or remove the line to use log.roll.hours.",
		"log.roll.ms must be greater than or equal to 1")
	require(&errs, v.rollJitterMs() >= 0, keyNames{"log.roll.jitter.ms"}, "Set 0 or more.",
		"log.roll.jitter.ms must be greater than or equal to 0")
	require(&errs, retention >= 1 || retention == -1,
		keyNames{"log.retention.ms", "log.retention.minutes", "log.retention.hours"},
		"Set the retention time to -1 or to a positive number.",
		"log.retention.ms must be unlimited (-1) or, greater than or equal to 1")
	require(&errs, len(b.LogDirs) > 0, keyNames{"log.dirs", "log.dir"}, "Set log.dirs to at least one directory.",
		"At least one log directory must be defined via log.dirs or log.dir.")
	if b.LogCleanerThreads > 0 {
		require(&errs, b.LogCleanerDedupeBufferSize/int64(b.LogCleanerThreads) > 1<<20,
			keyNames{"log.cleaner.dedupe.buffer.size", "log.cleaner.threads"},
			"Increase the former or decrease the latter.",
			"log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.")
	}
	require(&errs, b.ReplicaFetchWaitMax <= b.ReplicaSocketTimeout,
		keyNames{"replica.socket.timeout.ms", "replica.fetch.wait.max.ms"},
		"Increase the former or decrease the latter.",
		"replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms to prevent unnecessary socket "+
			"timeouts")
	require(&errs, b.ReplicaFetchWaitMax <= b.ReplicaLagTimeMax,
		keyNames{"replica.fetch.wait.max.ms", "replica.lag.time.max.ms"}, "Decrease the former or increase the latter.",
		"replica.fetch.wait.max.ms should always be less than or equal to replica.lag.time.max.ms to prevent "+
			"frequent changes in ISR")
	require(&errs, b.QueuedMaxRequestBytes <= 0 || b.QueuedMaxRequestBytes >= int64(b.SocketRequestMaxBytes),
		keyNames{"queued.max.request.bytes", "socket.request.max.bytes"},
		"Increase the former, remove it for no limit, or decrease the latter.",
		"queued.max.request.bytes must be larger or equal to socket.request.max.bytes")
	require(&errs, v.int("max.connections.per.ip") > 0 || len(b.MaxConnectionsPerIPOverrides) > 0,
		keyNames{"max.connections.per.ip", "max.connections.per.ip.overrides"},
		"List the allowed clients in the latter as address:limit, or set the former to 1 or more.",
		"max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides property is set.")
	if b.ConnectionsMaxIdle >= 0 {
		require(&errs, b.ConnectionFailedAuthenticationDelay < b.ConnectionsMaxIdle,
			keyNames{"connection.failed.authentication.delay.ms", "connections.max.idle.ms"},
			"Decrease the former or increase the latter.",
			"connection.failed.authentication.delay.ms=%d should always be less than connections.max.idle.ms=%d to "+
				"prevent failed authentication responses from timing out",
			b.ConnectionFailedAuthenticationDelay.Milliseconds(), b.ConnectionsMaxIdle.Milliseconds())
	}
	require(&errs, slices.Contains(b.RebalanceProtocols, "classic"), keyNames{"group.coordinator.rebalance.protocols"},
		"Remove the line.", "Disabling the 'classic' protocol is not supported.")
	cordoned := v.list("cordoned.log.dirs")
	dirs := keyNames{"cordoned.log.dirs", "log.dirs", "log.dir"}
	if slices.Contains(cordoned, "*") {
		require(&errs, len(cordoned) == 1, dirs[:1], "Use either * or a list of directories.",
			"When cordoned.log.dirs is set to *, it must not contain other values")
	} else {
		unknown := slices.DeleteFunc(slices.Clone(cordoned), func(dir string) bool {
			return slices.Contains(b.LogDirs, dir)
		})
		require(&errs, len(unknown) == 0, dirs, "Spell the directories exactly as in log.dirs.",
			"All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing entries : %s",
			strings.Join(unknown, ", "))
	}
	return errs
}

// checkGroupDefaults checks that each group default lies between its configured minimum and maximum.
func checkGroupDefaults(v values) []error {
	var errs []error
	atMost := func(low, high, message string, args ...any) {
		require(&errs, v.int(low) <= v.int(high), keyNames{low, high}, "Decrease the former or increase the latter.",
			message, args...)
	}
	const notLess, notMore = "%s must be greater than or equal to %s", "%s must be less than or equal to %s"
	for _, group := range []string{"consumer", "share", "streams"} {
		key := func(name string) string { return "group." + group + "." + name }
		for _, name := range []string{"heartbeat.interval.ms", "session.timeout.ms", "assignment.interval.ms"} {
			lowest := key("min." + name)
			highest := key("max." + name)
			value := key(name)
			atMost(lowest, highest, notLess, highest, lowest)
			atMost(lowest, value, notLess, value, lowest)
			atMost(value, highest, notMore, value, highest)
		}
		heartbeat, session := key("heartbeat.interval.ms"), key("session.timeout.ms")
		require(&errs, v.int(heartbeat) < v.int(session), keyNames{heartbeat, session},
			"Decrease the former or increase the latter.", "%s must be less than %s", heartbeat, session)
	}
	for _, name := range []string{"delivery.count.limit", "partition.max.record.locks", "record.lock.duration.ms"} {
		lowest := "group.share.min." + name
		highest := "group.share.max." + name
		value := "group.share." + name
		atMost(value, highest, notLess, highest, value)
		atMost(lowest, value, notLess, value, lowest)
	}
	for _, name := range consumerAssignors(v) {
		require(&errs, name == "uniform" || name == "range", keyNames{"group.consumer.assignors"},
			"Use uniform, range or both.",
			"group.consumer.assignors contains %s, but Java classes are not supported", name)
	}
	assignors := v.list("group.share.assignors")
	require(&errs, len(assignors) == 1, keyNames{"group.share.assignors"}, "List only one assignor.",
		"group.share.assignors must contain exactly one assignor, but found %d", len(assignors))
	atMost("group.share.max.size", "group.share.max.share.sessions", notLess, "group.share.max.share.sessions",
		"group.share.max.size")
	atMost("group.streams.num.standby.replicas", "group.streams.max.standby.replicas", notMore,
		"group.streams.num.standby.replicas", "group.streams.max.standby.replicas")
	atMost("group.streams.min.task.offset.interval.ms", "group.streams.task.offset.interval.ms", notLess,
		"group.streams.task.offset.interval.ms", "group.streams.min.task.offset.interval.ms")
	atMost("group.streams.num.warmup.replicas", "group.streams.max.warmup.replicas", notMore,
		"group.streams.num.warmup.replicas", "group.streams.max.warmup.replicas")
	return errs
}

// checkID checks that node.id and broker.id are equal.
func checkID(b *Broker) []error {
	var errs []error
	require(&errs, b.values.int("broker.id") == int(b.NodeID), keyNames{"node.id", "broker.id"},
		"Remove the line with broker.id.",
		"`node.id` and `broker.id` must be set to the same value. "+
			"`broker.id` is deprecated, please use `node.id` instead.")
	return errs
}

// checkRoles checks the constraints that depend on process.roles.
func checkRoles(b *Broker) []error {
	var errs []error
	require(&errs, len(b.Voters) > 0 || len(b.BootstrapServers) > 0,
		keyNames{"controller.quorum.bootstrap.servers", "controller.quorum.voters"},
		"For a single node set controller.quorum.bootstrap.servers to its own controller listener, for instance "+
			"localhost:9093.",
		"If using process.roles, either controller.quorum.bootstrap.servers must contain the set of bootstrap "+
			"controllers or controller.quorum.voters must contain a parseable set of controllers.")
	ids := make([]string, len(b.Voters))
	for i, voter := range b.Voters {
		ids[i] = strconv.Itoa(int(voter.ID))
	}
	self := strconv.Itoa(int(b.NodeID))
	set := "Set(" + strings.Join(ids, ", ") + ")"
	voting := keyNames{"process.roles", "node.id", "controller.quorum.voters"}
	if !b.IsController {
		require(&errs, !slices.Contains(ids, self), voting, "Give this node another node.id, or the controller role.",
			"If process.roles contains just the 'broker' role, the node id %s must not be included in the set of "+
				"voters controller.quorum.voters=%s", self, set)
		return append(errs, checkBrokerOnly(b)...)
	}
	require(&errs, len(ids) == 0 || slices.Contains(ids, self), voting,
		"Correct node.id, or add the entry "+self+"@host:port.",
		"If process.roles contains the 'controller' role, the node id %s must be included in the set of voters "+
			"controller.quorum.voters=%s", self, set)
	if !b.IsBroker {
		errs = append(errs, checkControllerOnly(b)...)
	}
	for _, name := range b.ControllerListenerNames {
		require(&errs, slices.Contains(listenerNames(b.Listeners), strings.ToUpper(name)), controllerListeners,
			"Add "+name+"://:9093 to listeners.",
			"controller.listener.names must only contain values appearing in the 'listeners' configuration when "+
				"running the KRaft controller role")
	}
	return errs
}

// controllerListeners names the configuration keys that determine which listeners are controller listeners.
var controllerListeners = keyNames{"process.roles", "controller.listener.names", "listeners"}

func checkBrokerOnly(b *Broker) []error {
	var errs []error
	require(&errs, !slices.ContainsFunc(b.Listeners, func(l Listener) bool { return b.IsControllerListener(l.Name) }),
		controllerListeners, "Remove the controller listener from listeners.",
		"controller.listener.names must not contain a value appearing in the 'listeners' configuration when running "+
			"KRaft with just the broker role")
	for _, name := range b.ControllerListenerNames {
		_, ok := b.ListenerProtocols[strings.ToUpper(name)]
		require(&errs, ok, keyNames{"controller.listener.names", "listener.security.protocol.map"},
			"Add "+name+":PLAINTEXT, or the protocol that the controllers use.",
			"Controller listener with name %s defined in controller.listener.names not found in "+
				"listener.security.protocol.map  "+
				"(an explicit security mapping for each controller listener is required if "+
				"listener.security.protocol.map is non-empty, or if there are security protocols other than "+
				"PLAINTEXT in use)", name)
	}
	require(&errs, !b.ControllerQuorumAutoJoinEnable, keyNames{"controller.quorum.auto.join.enable", "process.roles"},
		"Remove the line.",
		"controller.quorum.auto.join.enable is only supported when process.roles contains the 'controller' role.")
	return errs
}

func checkControllerOnly(b *Broker) []error {
	var errs []error
	require(&errs, len(b.brokerListeners(b.Listeners)) == 0, controllerListeners,
		"Remove the other listeners, or add the broker role.",
		"The listeners config must only contain KRaft controller listeners from controller.listener.names when "+
			"process.roles=controller")
	if _, set := b.raw["inter.broker.listener.name"]; set {
		require(&errs, !b.IsControllerListener(b.InterBrokerListener),
			keyNames{"inter.broker.listener.name", "controller.listener.names"}, "Remove inter.broker.listener.name.",
			"controller.listener.names must not contain an explicitly set inter.broker.listener.name configuration "+
				"value when process.roles=controller'")
	}
	return errs
}

// checkBrokerListeners checks the advertised, inter-broker and early-start listeners.
func checkBrokerListeners(b *Broker) []error {
	var errs []error
	advertised := listenerNames(b.AdvertisedListeners)
	listeners := listenerNames(b.Listeners)
	if b.IsBroker {
		if len(advertised) == 0 {
			require(&errs, false, keyNames{"listeners", "advertised.listeners", "controller.listener.names"},
				"Add a listener for clients to listeners, for instance PLAINTEXT://localhost:9092.",
				"There must be at least one broker advertised listener. "+
					"Perhaps all listeners appear in controller.listener.names?")
			return errs
		}
		require(&errs, slices.Contains(advertised, b.InterBrokerListener), keyNames{
			"inter.broker.listener.name", "security.inter.broker.protocol", "advertised.listeners", "listeners",
		},
			"Set inter.broker.listener.name to one of them.",
			"inter.broker.listener.name must be a listener name defined in advertised.listeners. "+
				"The valid options based on currently configured listeners are %s", strings.Join(advertised, ","))
		require(&errs,
			!slices.ContainsFunc(advertised, func(name string) bool { return !slices.Contains(listeners, name) }),
			keyNames{"advertised.listeners", "listeners"}, "Add the missing ones to listeners.",
			"advertised.listeners listener names must be equal to or a subset of the ones defined in listeners. "+
				"Found %s. The valid options based on the current configuration are %s",
			strings.Join(advertised, ","), strings.Join(listeners, ","))
	}
	if advertised, explicit := b.raw["advertised.listeners"]; explicit {
		for _, l := range slices.Concat(b.AdvertisedListeners, b.AdvertisedControllerListeners) {
			if !strings.Contains(strings.ToUpper(advertised), l.Name+"://") {
				// Check only the endpoints that are written in advertised.listeners. A controller endpoint may instead
				// be derived from other settings.
				continue
			}
			// Differs from Kafka: advertised.listeners may not contain the IPv6 wildcard address [::], just as it may
			// not contain 0.0.0.0.
			require(&errs, l.Host == "" || !l.isWildcard(), keyNames{"advertised.listeners"},
				"Clients connect to the advertised address. Set the host name or IP address by which they reach this "+
					"node, or "+l.Name+"://localhost:"+strconv.Itoa(l.Port)+" if they all run on this machine.",
				"advertised.listeners cannot use the nonroutable meta-address %s. Use a routable IP address.", l.Host)
		}
	}
	for _, name := range b.values.list("early.start.listeners") {
		require(&errs, slices.Contains(listeners, strings.ToUpper(name)) || b.IsControllerListener(name),
			keyNames{"early.start.listeners", "listeners"},
			"Remove the listener from early.start.listeners, or add it to listeners.",
			"early.start.listeners contains listener %s, but this is not contained in listeners or "+
				"controller.listener.names", strings.ToUpper(name))
	}
	if b.ListenerProtocols[b.InterBrokerListener].SASL() {
		mechanisms, _ := b.ListenerValue(b.InterBrokerListener, "sasl.enabled.mechanisms")
		require(&errs,
			slices.Contains(splitList(javaTrim(mechanisms)), b.values.text("sasl.mechanism.inter.broker.protocol")),
			keyNames{"sasl.mechanism.inter.broker.protocol", "sasl.enabled.mechanisms"},
			"Set the former to one of the latter.",
			"sasl.mechanism.inter.broker.protocol must be included in sasl.enabled.mechanisms when SASL is used for "+
				"inter-broker communication")
	}
	return errs
}

func listenerNames(listeners []Listener) []string {
	out := make([]string, len(listeners))
	for i, l := range listeners {
		out[i] = l.Name
	}
	return out
}
