package config

import (
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// invalidConfig converts err to an INVALID_CONFIG error. It returns nil if err is nil.
func invalidConfig(err error) error {
	if err == nil {
		return nil
	}
	return kafka.Errorf(kerr.InvalidConfig, "%v", err)
}

// IsList reports whether a key is a list and therefore supports the APPEND and SUBTRACT operations.
func (d *Def) IsList(name string) bool {
	k, ok := d.index[name]
	return ok && k.Type == List
}

// parseAll parses and validates the values in raw, in the order in which d defines the keys. It returns the first
// error.
func (d *Def) parseAll(raw map[string]string) (map[string]any, error) {
	parsed := make(map[string]any, len(raw))
	for i := range d.keys {
		if text, set := raw[d.keys[i].Name]; set {
			v, err := d.keys[i].Parse(text)
			if err != nil {
				return nil, err
			}
			parsed[d.keys[i].Name] = v
		}
	}
	return parsed, nil
}

// checkNames returns an error if raw contains a configuration key that d does not define.
func (d *Def) checkNames(raw map[string]string, code *kerr.Error, message string) error {
	for _, name := range sorts.SortedKeys(raw) {
		if _, ok := d.index[name]; !ok {
			return kafka.Errorf(code, "%s: %s", message, name)
		}
	}
	return nil
}

// ValidateTopic validates a change of a topic's overrides from existing to topic. Both maps hold the complete set of
// overrides, and existing is nil for a new topic. Errors are INVALID_CONFIG with Kafka's message.
func (b *Broker) ValidateTopic(existing, topic map[string]string) error {
	return validateTopic(b.values, existing, topic)
}

func validateTopic(broker values, existing, topic map[string]string) error {
	if err := topicDef.checkNames(topic, kerr.InvalidConfig, "Unknown topic config name"); err != nil {
		return err
	}
	own, err := topicDef.parseAll(topic)
	if err != nil {
		return invalidConfig(err)
	}
	if err := checkDelayTopic(existing, topic, own); err != nil {
		return invalidConfig(err)
	}
	v := topicValues(broker, topic)
	if lowest, highest := v.int64("min.compaction.lag.ms"), v.int64("max.compaction.lag.ms"); lowest > highest {
		return kafka.Errorf(kerr.InvalidConfig,
			"conflict topic config setting min.compaction.lag.ms (%d) > max.compaction.lag.ms (%d)", lowest, highest)
	}
	if v.bool("iceberg.enable") {
		if err := checkTable(broker, v, existing); err != nil {
			return invalidConfig(err)
		}
	}
	if err := checkDiskless(broker, v, topic); err != nil {
		return invalidConfig(err)
	}
	if v.bool("remote.storage.enable") {
		return invalidConfig(checkTiered(broker, v, topic))
	}
	if existing != nil && topicValues(broker, existing).bool("remote.storage.enable") &&
		!v.bool("remote.log.delete.on.disable") && !isTieredOnlyAsDiskless(existing, topic) {
		return kafka.Errorf(kerr.InvalidConfig,
			"It is invalid to disable remote storage without deleting remote data. "+
				"If you want to keep the remote data and turn to read only, please set "+
				"`remote.storage.enable=true,remote.log.copy.disable=true`. "+
				"If you want to disable remote storage and delete all remote data, please set "+
				"`remote.storage.enable=false,remote.log.delete.on.disable=true`.")
	}
	return nil
}

// checkTiered checks the constraints on topics with tiered storage. v holds all values of the topic, and own its
// overrides.
//
// Differs from Kafka: a compacted topic can use tiered storage.
func checkTiered(broker, v values, own map[string]string) error {
	if !broker.hasStore() {
		return messageError("Tiered Storage functionality is disabled in the broker. " +
			"Topic cannot be configured with remote log storage.")
	}
	if slices.Contains(v.list("cleanup.policy"), "compact") && tieredCompaction.conflict(own, v) != "" {
		return messageError("A compacted topic cannot have remote.log.copy.disable=true, because its remote records " +
			"could no longer be compacted.")
	}
	if _, explicit := own["remote.storage.enable"]; !explicit {
		// The client may know nothing about tiered storage, so the broker's defaults must not make its settings
		// invalid.
		v = maps.Clone(v)
		for _, name := range []string{
			"local.retention.ms", "local.retention.bytes", "remote.copy.lag.ms", "remote.copy.lag.bytes",
		} {
			if _, set := own[name]; !set {
				v[name] = topicDef.index[name].Default
			}
		}
	}
	for _, unit := range []string{"bytes", "ms"} {
		err := checkLocalRetention("local.retention."+unit, v.int64("local.retention."+unit), "retention."+unit,
			v.int64("retention."+unit))
		if err != nil {
			return err
		}
	}
	for _, unit := range []string{"bytes", "ms"} {
		err := checkCopyLag("remote.copy.lag."+unit, v.int64("remote.copy.lag."+unit), "local.retention."+unit,
			v.int64("local.retention."+unit), v.int64("retention."+unit))
		if err != nil {
			return err
		}
	}
	if v.bool("remote.log.copy.disable") {
		for _, unit := range []string{"bytes", "ms"} {
			if local := v.int64("local.retention." + unit); local != -2 && local != v.int64("retention."+unit) {
				return messageError("When `remote.log.copy.disable` is set to true, the `local.retention.%s` and "+
					"`retention.%s` must be set to the identical value because there will be no more logs copied to "+
					"the remote storage.", unit, unit)
			}
		}
	}
	return nil
}

func checkLocalRetention(name string, local int64, allName string, all int64) error {
	if all < 0 || local == -2 {
		return nil
	}
	if local == -1 {
		return &Error{
			Name:   name,
			Value:  "-1",
			Reason: "Value must not be -1 as " + allName + " value is set as " + format(all) + ".",
		}
	}
	if local > all {
		return &Error{
			Name:   name,
			Value:  format(local),
			Reason: "Value must not be more than " + allName + " property value: " + format(all),
		}
	}
	return nil
}

func checkCopyLag(name string, lag int64, localName string, local, all int64) error {
	if local == -2 {
		local = all
	}
	if lag > 0 && local >= 0 && lag > local {
		return &Error{
			Name:   name,
			Value:  format(lag),
			Reason: "Value must not exceed " + localName + " (effective value: " + format(local) + ")",
		}
	}
	return nil
}

// ValidateGroup validates the complete new set of a group's overrides. Errors are INVALID_CONFIG with Kafka's message.
func (b *Broker) ValidateGroup(group map[string]string) error {
	if err := groupDef.checkNames(group, kerr.InvalidConfig, "Unknown group config name"); err != nil {
		return err
	}
	const tags = "streams.rack.aware.assignment.tags"
	if raw := splitList(javaTrim(group[tags])); len(distinct(raw)) != len(raw) {
		return kafka.Errorf(kerr.InvalidConfig, "%s must not contain duplicate tag keys.", tags)
	}
	parsed, err := groupDef.parseAll(group)
	if err != nil {
		return invalidConfig(err)
	}
	rules := []func(map[string]any) error{b.checkGroupBounds, b.checkAssignor, b.checkHeartbeats}
	for _, rule := range rules {
		if err := rule(parsed); err != nil {
			return invalidConfig(err)
		}
	}
	if topic, _ := parsed["errors.deadletterqueue.topic.name"].(string); strings.HasPrefix(topic, "__") {
		return kafka.Errorf(kerr.InvalidConfig,
			"errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'")
	}
	return nil
}

// checkGroupBounds checks group overrides against the broker's minimum and maximum values.
func (b *Broker) checkGroupBounds(parsed map[string]any) error {
	for _, bound := range groupBounds {
		n, set := parsed[bound.key].(int32)
		switch {
		case !set:
		case bound.min == "":
			if highest := b.values.int(bound.max); int(n) > highest {
				return messageError("%s must be less than or equal to %d", bound.key, highest)
			}
		case bound.max == "":
			if lowest := b.values.int(bound.min); int(n) < lowest {
				return messageError("%s must be greater than or equal to %d", bound.key, lowest)
			}
		default:
			lowest, highest := b.values.int(bound.min), b.values.int(bound.max)
			if int(n) < lowest || int(n) > highest {
				return messageError("%s must be in the range %d to %d inclusive.", bound.key, lowest, highest)
			}
		}
	}
	return nil
}

func (b *Broker) checkAssignor(parsed map[string]any) error {
	name, set := parsed["streams.assignor.name"].(string)
	if known := b.values.list("group.streams.assignors"); set && !slices.Contains(known, name) {
		return messageError(
			"streams.assignor.name '%s' is not a registered task assignor. Registered assignors are: %s.",
			name, javaString(known))
	}
	return nil
}

// checkHeartbeats checks that each heartbeat interval is shorter than its session timeout.
func (b *Broker) checkHeartbeats(parsed map[string]any) error {
	for _, group := range []string{"consumer", "share", "streams"} {
		sessionKey := group + ".session.timeout.ms"
		heartbeatKey := group + ".heartbeat.interval.ms"
		session, setSession := parsed[sessionKey].(int32)
		heartbeat, setHeartbeat := parsed[heartbeatKey].(int32)
		if !setSession {
			session = int32(b.values.int("group." + sessionKey))
		}
		if !setHeartbeat {
			heartbeat = int32(b.values.int("group." + heartbeatKey))
		}
		if (setSession || setHeartbeat) && session <= heartbeat {
			return messageError("%s must be greater than %s", sessionKey, heartbeatKey)
		}
	}
	return nil
}

// clientMatchKeys are the client attributes that a client-metrics subscription can match.
var clientMatchKeys = []string{
	"client_instance_id", "client_id", "client_software_name", "client_software_version", "client_source_address",
	"client_source_port",
}

// ValidateClientMetrics validates the new values of a subscription. Errors are INVALID_REQUEST or INVALID_CONFIG with
// Kafka's message.
func ValidateClientMetrics(subscription map[string]string) error {
	if err := clientMetricsDef.checkNames(subscription, kerr.InvalidRequest,
		"Unknown client metrics configuration"); err != nil {
		return err
	}
	parsed, err := clientMetricsDef.parseAll(subscription)
	if err != nil {
		return invalidConfig(err)
	}
	if ms, set := parsed["interval.ms"].(int32); set && (ms < 100 || ms > 3600000) {
		return kafka.Errorf(kerr.InvalidRequest,
			"Invalid value %d for interval.ms, interval must be between 100 and 3600000 (1 hour)", ms)
	}
	match, _ := parsed["match"].([]string)
	_, err = ParseClientMatch(match)
	return invalidConfig(err)
}

// ParseClientMatch parses the "match" setting of a client metrics subscription (KIP-714). The result maps each client
// attribute, such as client_id, to a regular expression that must match its whole value.
func ParseClientMatch(match []string) (map[string]*regexp.Regexp, error) {
	patterns := make(map[string]*regexp.Regexp, len(match))
	for _, entry := range match {
		key, expression, ok := strings.Cut(entry, "=")
		key, expression = javaTrim(key), javaTrim(expression)
		if !ok || expression == "" || strings.Contains(expression, "=") || !slices.Contains(clientMatchKeys, key) {
			return nil, messageError("Illegal client matching pattern: %s", entry)
		}
		// Differs from Kafka: the match expression of a client metrics subscription may not use lookaround,
		// backreferences, atomic groups or possessive quantifiers. This guarantees that matching takes linear time.
		whole, err := saferegexp.CompileJavaFullMatch(expression)
		if errors.Is(err, saferegexp.ErrUnsupported) {
			return nil, messageError("Illegal client matching pattern: %s: %v", entry, err)
		} else if err != nil {
			return nil, messageError("Illegal client matching pattern: %s", entry)
		}
		patterns[key] = whole
	}
	return patterns, nil
}

// invalidRequest returns an INVALID_REQUEST error, the code that Kafka uses for invalid broker configurations.
func invalidRequest(format string, args ...any) error {
	return kafka.Errorf(kerr.InvalidRequest, format, args...)
}

// ValidateBroker validates a change to this broker's dynamic configuration. If perBroker is false, it validates a
// change to the cluster-wide defaults instead. dynDefault and dynBroker are the current cluster-wide and per-broker
// configurations. next is the complete configuration after the change. Errors are INVALID_REQUEST with Kafka's message.
func ValidateBroker(
	static *Static, dynDefault, dynBroker map[string]string, perBroker bool, next map[string]string,
) error {
	if err := ValidateBrokerDynamic(perBroker, next); err != nil {
		return err
	}
	v := static.values.clone()
	raw := maps.Clone(static.explicit)
	before := dynDefault
	if perBroker {
		before = dynBroker
		overlay(v, raw, applicableEntries(dynDefault, false))
		overlay(v, raw, applicableEntries(next, true))
	} else {
		overlay(v, raw, applicableEntries(next, false))
		overlay(v, raw, applicableEntries(dynBroker, true))
	}
	for _, name := range sorts.SortedKeys(next) {
		if was, set := before[name]; set && was == next[name] {
			continue
		}
		if err := checkTakesEffect(static, name, perBroker); err != nil {
			return invalidRequest("Invalid dynamic configuration: %v", err)
		}
	}
	b, errs := newBrokerWithoutListeners(v, raw)
	changesListeners := slices.ContainsFunc(listenerSetKeys, func(key string) bool { return before[key] != next[key] })
	if changesListeners {
		errs = append(errs, b.setListeners(v)...)
	} else {
		// A stored value that no longer fits the static configuration must not block other changes.
		b.resolveListeners(static)
	}
	if len(errs) > 0 {
		return invalidRequest("%v", errs[0])
	}
	if errs := checkGroupDefaults(v); len(errs) > 0 {
		return invalidRequest("%v", errs[0])
	}
	if errs := checkConsistency(b, v); len(errs) > 0 {
		return invalidRequest("requirement failed: %v", errs[0])
	}
	current := ResolveBroker(static, dynDefault, dynBroker)
	err := checkChange(static, current, b)
	if err == nil && b.IgnoresDisklessDefault() && !current.IgnoresDisklessDefault() {
		err = errDisklessDefaultIgnored
	}
	if err == nil && changesListeners {
		err = errors.Join(checkDynamicAdvertised(static, b), checkNewProtections(current, b, before, next))
	}
	if err != nil {
		// Differs from Kafka: if a dynamic configuration is invalid, the response states why. Kafka only logs the
		// reason.
		return invalidRequest("Invalid dynamic configuration: %v", err)
	}
	return nil
}

// checkTakesEffect returns an error if Kafka would accept a dynamic value for name, but the value would have no effect.
func checkTakesEffect(static *Static, name string, perBroker bool) error {
	k, known := staticKey(name)
	switch {
	case isSASLKey(name) && known && k.unsupported != nil: // A restart would not help. DescribeConfigs has a warning.
	case isStartupOnly(name), (isSASLKey(name) || isListenerPEMFileKey(name)) && !static.isOfDynamicListener(name):
		return messageError(restartRequiredMessage, name)
	case !known && strings.HasPrefix(name, "moldau."):
		return messageError("%s is not a known configuration%s", name, suggestion(name))
	case perBroker && isReadByController(name):
		return messageError("%s applies to the whole cluster: set it as the default of all brokers", name)
	}
	return nil
}

// isReadByController reports whether only the active controller reads a key, so that it cannot differ between brokers.
func isReadByController(name string) bool {
	isBalancerKey := strings.HasPrefix(name, "moldau.balancer.") && name != balancerThrottleKey
	return isBalancerKey || name == "moldau.demotion.auto.enable"
}

// ValidateBrokerDynamic validates each key and value of a dynamic configuration individually, which does not require
// the node's static configuration. Errors are INVALID_REQUEST with Kafka's message.
func ValidateBrokerDynamic(perBroker bool, next map[string]string) error {
	names := sorts.SortedKeys(next)
	reject := func(message string, bad func(name string) bool) error {
		if found := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return !bad(n) }); len(found) > 0 {
			return invalidRequest("%s: %s", message, javaString(found))
		}
		return nil
	}
	if err := reject("Cannot update these configs dynamically", isReadOnly); err != nil {
		return err
	}
	if err := reject("These security configs can be dynamically updated only per-listener using the listener prefix",
		func(name string) bool { return storeKeys[name] }); err != nil {
		return err
	}
	for _, name := range names {
		base, _ := cutListenerPrefix(name)
		if k, ok := dynamicKey(base); ok {
			if _, err := k.Parse(next[name]); err != nil {
				return invalidRequest("%v", err)
			}
		}
	}
	if err := ValidateTopicRules(perBroker, next); err != nil {
		return err
	}
	if perBroker {
		return nil
	}
	return reject("Cannot update these configs at default cluster level, broker id must be specified", isPerBrokerOnly)
}

// checkChange returns an error if a dynamic update may not change the broker configuration "from" into "to".
func checkChange(static *Static, from, to *Broker) error {
	err := errors.Join(checkThreads(from, to), checkRetentionDefaults(to), checkListenerChange(static, from, to))
	if err != nil {
		return err
	}
	return checkSupported(from, to)
}

const restartRequiredMessage = "%s is only read at startup: change it in server.properties and restart the node"

// checkSupported rejects changes that require an unsupported feature.
func checkSupported(from, to *Broker) error {
	for name, raw := range to.raw {
		if l := rejectedFeature(name, raw); l != nil && raw != from.raw[name] {
			return messageError("%s requires an unsupported feature: %s. %s", name, l.reason, l.hint)
		}
	}
	return nil
}

var threadKeys = []string{
	"num.io.threads", "num.network.threads", "num.replica.fetchers", "num.recovery.threads.per.data.dir",
	"background.threads", "log.cleaner.threads",
	"remote.log.reader.threads", "remote.log.manager.copier.thread.pool.size",
	"remote.log.manager.expiration.thread.pool.size",
	"remote.log.manager.follower.thread.pool.size",
}

// checkThreads rejects a dynamic update that raises the size of a thread pool to more than double, or lowers it to less
// than half.
func checkThreads(from, to *Broker) error {
	for _, key := range threadKeys {
		was, n := from.values.int(key), to.values.int(key)
		const failed = "Dynamic thread count update validation failed for %s=%d, "
		switch {
		case n == was:
		case n <= 0:
			return messageError(failed+"value should be at least 1", key, n)
		case n < was/2:
			return messageError(failed+"value should be at least half the current value %d", key, n, was)
		case n > was*2:
			return messageError(failed+"value should not be greater than double the current value %d", key, n, was)
		}
	}
	return nil
}

func checkRetentionDefaults(to *Broker) error {
	v := to.values
	retention := map[string]int64{"ms": v.retentionMs(), "bytes": v.int64("log.retention.bytes")}
	for _, unit := range []string{"ms", "bytes"} {
		local := v.int64("log.local.retention." + unit)
		err := checkLocalRetention("log.local.retention."+unit, local, "log.retention."+unit, retention[unit])
		if err != nil {
			return err
		}
		err = checkCopyLag("log.remote.copy.lag."+unit, v.int64("log.remote.copy.lag."+unit),
			"log.local.retention."+unit, local, retention[unit])
		if err != nil {
			return err
		}
	}
	return nil
}
