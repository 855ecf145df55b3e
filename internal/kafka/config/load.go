package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"moldau.dev/moldau/internal/base/propfile"
	"moldau.dev/moldau/internal/base/sorts"
)

// Sources specifies where Load reads a node's configuration. In increasing order of precedence, the sources are
// Defaults, File, Properties, Environ and Overrides.
type Sources struct {
	// Defaults holds the base configuration for a node that has neither File nor Properties. If it is nil, Load calls
	// the package's Defaults function.
	Defaults map[string]string
	// File is the path of a server.properties file, or empty for no file.
	File string
	// Properties holds broker settings supplied by a Go program that runs the broker in-process.
	Properties map[string]string
	// Environ holds "NAME=value" entries as returned by os.Environ. Load reads CLUSTER_ID and the KAFKA_* variables in
	// the same way as the official container image.
	Environ []string
	// Overrides holds the "key=value" arguments of the --override flag.
	Overrides []string
	// Hostname returns the name by which other machines reach this one. It is needed only if a listener binds all
	// interfaces. If it is nil, Load uses the package's Hostname function.
	Hostname func() string
	// ReadFile reads the properties file and the files of config providers. If it is nil, Load uses os.ReadFile.
	ReadFile func(name string) ([]byte, error)
	// MemoryLimit is the memory limit of the node's container in bytes, or 0 if there is none.
	MemoryLimit int64
}

// Warning describes a configuration problem that does not prevent the node from starting.
type Warning string

// Defaults returns the configuration of an unconfigured node: a single-node cluster that is reachable only from this
// machine. Internal topics keep Kafka's replication factors and min.insync.replicas. Both apply as other brokers join.
func Defaults() map[string]string {
	return map[string]string{
		"process.roles":                       "broker,controller",
		"node.id":                             "1",
		"listeners":                           "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
		"controller.listener.names":           "CONTROLLER",
		"controller.quorum.bootstrap.servers": "localhost:9093",
		"listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL," +
			"SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
		"log.dirs":                         "./moldau-data",
		"group.initial.rebalance.delay.ms": "0",
	}
}

// Load reads and validates a node's static configuration. The error lists every problem, with the key, where it was
// set, the allowed values and a hint. If the sources could be read, Load returns a configuration along with the error,
// so that the caller can run further checks. Invalid values are replaced by defaults in that configuration.
func Load(src Sources) (*Static, []Warning, error) {
	if src.ReadFile == nil {
		src.ReadFile = os.ReadFile
	}
	if src.Hostname == nil {
		src.Hostname = Hostname
	}
	src.Hostname = sync.OnceValue(src.Hostname)
	l := &loader{src: src, explicit: map[string]string{}, origins: map[string]string{}, invalidKeys: map[string]bool{}}
	if err := l.readSources(); err != nil {
		return nil, l.warnings, err
	}
	l.resolveProviders()
	l.adaptToMemoryLimit()
	s := l.build()
	return s, l.warnings, errors.Join(l.errs...)
}

type loader struct {
	src       Sources
	explicit  map[string]string
	origins   map[string]string
	clusterID string
	joins     bool
	warnings  []Warning
	errs      []error
	// invalidKeys holds the keys that already have an error. Follow-up errors about these keys are suppressed.
	invalidKeys map[string]bool
	// providedFiles holds the settings whose value is the content of a file, by key.
	providedFiles map[string]providedFile
}

func (l *loader) fail(err error, keys ...string) {
	l.errs = append(l.errs, err)
	for _, key := range keys {
		l.invalidKeys[key] = true
	}
}

func (l *loader) warn(format string, args ...any) {
	l.warnings = append(l.warnings, Warning(fmt.Sprintf(format, args...)))
}

func (l *loader) set(name, value, origin string) {
	l.explicit[name] = value
	l.origins[name] = origin
}

// readSources reads all sources in increasing order of precedence. It returns an error only if the file cannot be read,
// because validation is pointless in that case.
func (l *loader) readSources() error {
	defaults := l.src.Defaults
	if defaults == nil {
		defaults = Defaults()
	}
	useDefaults := l.src.File == "" && l.src.Properties == nil && !l.isConfiguredByEnvironment()
	if useDefaults {
		for name, value := range defaults {
			l.set(name, value, "")
		}
	}
	if l.src.File != "" {
		text, err := l.src.ReadFile(l.src.File)
		if err != nil {
			return fmt.Errorf("read the configuration: %w. "+
				"Pass the path of a server.properties file, or omit it to start with the defaults", err)
		}
		properties, err := propfile.Parse(text)
		if err != nil {
			l.fail(fmt.Errorf("read the configuration %s: %w", l.src.File, err))
		}
		for _, p := range properties {
			if first, again := l.origins[p.Name]; again {
				l.warn("%s is set twice, at %s and at %s:%d; the last value is used", p.Name, first, l.src.File, p.Line)
			}
			l.set(p.Name, p.Value, fmt.Sprintf("%s:%d", l.src.File, p.Line))
		}
	}
	for name, value := range l.src.Properties {
		l.set(name, value, originProgram)
	}
	l.readEnvironment()
	for _, override := range l.src.Overrides {
		name, value, ok := CutSetting(override)
		if !ok {
			l.fail(fmt.Errorf("--override %q is not of the form key=value", WithoutValue(override)))
			continue
		}
		l.set(name, javaTrim(value), originOverride)
	}
	if useDefaults {
		l.adaptDefaults()
	}
	return nil
}

// isConfiguredByEnvironment reports whether the environment holds a complete node configuration, for KRaft or for
// ZooKeeper mode, as with the official image. The single-node defaults are not applied in that case.
func (l *loader) isConfiguredByEnvironment() bool {
	return slices.ContainsFunc(l.src.Environ, func(entry string) bool {
		variable, _, _ := strings.Cut(entry, "=")
		key, ok := EnvironmentKey(variable)
		return ok && (key == "process.roles" || key == zookeeperConnect)
	})
}

// adaptDefaults changes or removes the defaults of a single-node cluster where they conflict with the user's settings.
// For example, setting log.dir removes the default of log.dirs.
func (l *loader) adaptDefaults() {
	drop := func(name string) {
		if !l.isExplicit(name) {
			delete(l.explicit, name)
			delete(l.origins, name)
		}
	}
	if l.isExplicit("log.dir") {
		drop("log.dirs")
	}
	if l.isExplicit("controller.quorum.voters") {
		drop("controller.quorum.bootstrap.servers")
	}
	l.adaptToJoin()
	switch roles := l.list("process.roles"); {
	case !slices.Contains(roles, "controller"):
		if !l.isExplicit("listeners") && !l.joins {
			l.explicit["listeners"] = "PLAINTEXT://localhost:9092"
		}
		return
	case !slices.Contains(roles, "broker") && !l.isExplicit("listeners"):
		l.explicit["listeners"] = "CONTROLLER://localhost:9093"
	}
	l.addControllerListener(l.list("controller.listener.names"))
	// A single-node cluster uses its own controller listener as the default for controller.quorum.bootstrap.servers.
	own, ok := l.controllerListener()
	if ok && l.isExplicit("listeners") && !l.isExplicit("controller.quorum.bootstrap.servers") {
		if own.isWildcard() {
			own.Host = "localhost"
		}
		l.explicit["controller.quorum.bootstrap.servers"] = own.Address()
	}
}

// isExplicit reports whether the user set the configuration key, as opposed to it having a default value.
func (l *loader) isExplicit(name string) bool { return l.origins[name] != "" }

func (l *loader) list(name string) []string { return splitList(javaTrim(l.explicit[name])) }

// addControllerListener adds a controller listener to the configuration of a single-node cluster that has only client
// listeners. Its port is the first listener's port plus one.
func (l *loader) addControllerListener(controllers []string) {
	listeners := splitList(javaTrim(l.explicit["listeners"]))
	port := 0
	for i, entry := range listeners {
		m := listenerURI.FindStringSubmatch(entry)
		if m == nil || len(controllers) != 1 || strings.EqualFold(m[1], controllers[0]) {
			return
		}
		if n, err := strconv.Atoi(m[3]); i == 0 && err == nil && n > 0 {
			port = n + 1
		}
	}
	if len(listeners) > 0 {
		l.explicit["listeners"] = strings.Join(
			append(listeners, fmt.Sprintf("%s://localhost:%d", controllers[0], port)), ",")
	}
}

// build parses every configuration value and then checks the constraints between the values.
func (l *loader) build() *Static {
	l.syncNodeID()
	v := l.parse()
	l.checkRequired()
	if _, set := l.explicit[dynamicAdvertisedKey]; set {
		l.fail(fmt.Errorf("%s%s can be set only dynamically. Add its entries to advertised.listeners",
			dynamicAdvertisedKey, l.originSuffix(dynamicAdvertisedKey)))
	}
	for _, k := range brokerDef.keys {
		if k.Required && v[k.Name] == nil {
			// The missing required key has already been reported. Substitute its single-node default, so that the
			// remaining checks can run.
			v[k.Name], _ = k.Parse(Defaults()[k.Name])
		}
	}
	b, errs := newBroker(v, l.explicit)
	l.reportConflicts(errs)
	if b.Listeners == nil {
		l.invalidKeys["listeners"] = true
	}
	l.reportConflicts(checkConsistency(b, v))
	b.fillAdvertised(l.src.Hostname)
	b.SSL.trackFiles(l.providedFiles)
	for _, server := range b.BootstrapServers {
		if l.isOwnController(server) {
			b.OwnBootstrapServers = append(b.OwnBootstrapServers, server)
		}
	}
	if len(l.errs) == 0 {
		l.checkProtections(b)
		l.addWarnings(b)
	}
	return &Static{
		Broker: b, ClusterID: l.clusterID, File: l.src.File, Joins: l.joins,
		values: v, explicit: l.explicit, origins: l.origins, hostname: l.src.Hostname, providedFiles: l.providedFiles,
	}
}

// parse returns the value of every key. It uses the default in place of an invalid value.
func (l *loader) parse() values {
	v := defaultValues()
	for _, name := range sorts.SortedKeys(l.explicit) {
		k, ok := staticKey(name)
		if !ok {
			l.warnUnknown(name)
			continue
		}
		if l.invalidKeys[name] {
			continue
		}
		value, err := k.Parse(l.explicit[name])
		if err != nil {
			l.invalidKeys[name] = true
			if name != "broker.id" || l.explicit["node.id"] != l.explicit[name] {
				// Do not report an invalid broker.id that has the same value as node.id, because the error is already
				// reported for node.id.
				l.fail(l.explain(k, err))
			}
			continue
		}
		if isQuoted(l.explicit[name]) {
			l.warn("%s is enclosed in quotes, which become part of the value: remove them", name)
		}
		if list, ok := value.([]string); ok && len(list) < len(splitList(javaTrim(l.explicit[name]))) {
			l.warn("%s contains duplicates, which are ignored: %s", name, strings.Join(list, ","))
		}
		v[name] = value
	}
	for _, name := range topicRuleKeys(l.explicit) {
		if rule := parseTopicRule(name, l.explicit[name]); rule.err != nil {
			l.fail(rule.err)
		}
	}
	for _, name := range sorts.SortedKeys(l.explicit) {
		if feature := rejectedFeature(name, l.explicit[name]); feature != nil {
			l.fail(fmt.Errorf("%s=%s%s requires an unsupported feature: %s. %s",
				name, l.explicit[name], l.originSuffix(name), feature.reason, feature.hint))
		}
	}
	if ineffective := brokerDef.Ineffective(l.explicit); ineffective != "" {
		l.warn("These settings have no effect: %s", ineffective)
	}
	return v
}

// isQuoted reports whether a value is enclosed in quotes. Properties files treat quotes as part of the value.
func isQuoted(value string) bool {
	return len(value) > 1 && (value[0] == '"' || value[0] == '\'') && value[len(value)-1] == value[0]
}

// syncNodeID copies node.id to broker.id, or the reverse, if only one of them is set.
func (l *loader) syncNodeID() {
	node, hasNode := l.explicit["node.id"]
	broker, hasBroker := l.explicit["broker.id"]
	switch {
	case hasBroker && !hasNode:
		l.warn("broker.id is deprecated: use node.id")
		l.set("node.id", broker, l.origins["broker.id"])
	case hasNode && !hasBroker:
		l.set("broker.id", node, l.origins["node.id"])
	}
}

// explain extends Kafka's error message with the origin of the value and a hint that lists the allowed values.
func (l *loader) explain(k *Key, err error) error {
	if k.Sensitive() {
		err = fmt.Errorf("the value of %s is not valid", k.Name)
	}
	hint := valueHint(k)
	if isQuoted(l.explicit[k.Name]) {
		hint = "Remove the quotes, because they become part of the value."
	}
	return fmt.Errorf("%s%s. %s", strings.TrimSuffix(err.Error(), "."), l.originSuffix(k.Name), hint)
}

// originSuffix returns the origin of a value as a parenthesized message suffix, or "" for a default.
func (l *loader) originSuffix(name string) string {
	if l.origins[name] == "" {
		return ""
	}
	return " (set " + originPhrase(l.origins[name]) + ")"
}

// reportConflicts records errors about conflicting values. Each error has Kafka's message, the values with their
// origins, and a hint.
func (l *loader) reportConflicts(errs []error) {
	var conflicting []string
	for _, err := range errs {
		e := (*Error)(nil)
		if !errors.As(err, &e) {
			l.fail(err)
			continue
		}
		if slices.ContainsFunc(e.Keys, func(key string) bool { return l.invalidKeys[key] }) {
			continue
		}
		conflicting = append(conflicting, e.Keys...)
		var settings []string
		for _, key := range e.Keys {
			if value := l.describeSetting(key); value != "" {
				settings = append(settings, value)
			}
		}
		l.fail(fmt.Errorf("%s (%s). %s",
			strings.TrimSuffix(err.Error(), "."), cmp.Or(strings.Join(settings, ", "), "not set"), e.Hint))
	}
	for _, key := range conflicting {
		l.invalidKeys[key] = true
	}
}

// describeSetting formats a key with its value and origin for an error message. It returns "" if the key is not set and
// has no default.
func (l *loader) describeSetting(key string) string {
	k, _ := brokerDef.Lookup(key)
	value, set := l.explicit[key]
	switch {
	case k.Sensitive():
		return key
	case set && l.origins[key] != "":
		return key + "=" + value + " " + originPhrase(l.origins[key])
	case set:
		return key + "=" + value
	case k.Default == nil || format(k.Default) == "":
		return ""
	}
	return key + "=" + format(k.Default) + " by default"
}

// valueHint returns a hint that describes the values that a key accepts.
func valueHint(k *Key) string {
	var allowed string
	switch valid := k.Validator.(type) {
	case atLeast:
		allowed = "Set a number of " + formatBound(float64(valid)) + " or more"
	case between:
		allowed = "Set a number from " + formatBound(valid.min) + " to " + formatBound(valid.max)
	case gzipLevel:
		allowed = "Set a number from 1 to 9, or -1"
	case oneOf:
		allowed = "Set one of " + strings.Join(valid, ", ")
	case oneOfFold:
		allowed = "Set one of " + strings.Join(valid, ", ")
	case listOf:
		allowed = "Set a comma-separated list"
		if valid.allowed != nil {
			allowed = "Set a comma-separated list of " + strings.Join(valid.allowed, ", ")
		}
	default:
		allowed = "Set " + describeType(k.Type)
	}
	if k.Default != nil && !k.Sensitive() {
		allowed += fmt.Sprintf(", or remove the line for the default, %s", orEmpty(format(k.Default)))
	}
	return allowed + "."
}

func orEmpty(s string) string {
	if s == "" {
		return "which is empty"
	}
	return s
}

func describeType(t Type) string {
	switch t {
	case Boolean:
		return "true or false"
	case Short:
		return "an integer up to 32767"
	case Int:
		return "an integer up to 2147483647"
	case Long:
		return "an integer"
	case Double:
		return "a number"
	case List:
		return "a comma-separated list"
	}
	return "a string"
}

// checkRequired records an error for each required key that is not set.
func (l *loader) checkRequired() {
	hints := map[string]string{
		"process.roles":             "Set it to broker, controller, or broker,controller for a combined node.",
		"node.id":                   "Give each node in the cluster a unique, non-negative ID.",
		"controller.listener.names": "Set it to the name of the controller listener, for instance CONTROLLER.",
	}
	if _, zookeeper := l.explicit[zookeeperConnect]; zookeeper && l.explicit["process.roles"] == "" {
		l.fail(l.zookeeperError(), "process.roles", "node.id", "controller.listener.names",
			"controller.quorum.bootstrap.servers")
		if l.explicit["listeners"] == "" {
			// Suppress further errors about the missing "listeners" setting. The error that rejects the ZooKeeper
			// configuration already suggests a value.
			l.invalidKeys["listeners"] = true
		}
		return
	}
	for _, k := range brokerDef.keys {
		if _, set := l.explicit[k.Name]; k.Required && !set {
			l.fail(&Error{
				Reason: fmt.Sprintf("Missing required configuration %q which has no default value. %s",
					k.Name, hints[k.Name]),
			}, k.Name)
		}
	}
}

// zookeeperConnect is the key that identifies a ZooKeeper-mode configuration.
const zookeeperConnect = "zookeeper.connect"

// zookeeperError returns an error that lists the properties, or environment variables, which convert a ZooKeeper-mode
// configuration to KRaft.
func (l *loader) zookeeperError() error {
	listeners := cmp.Or(l.explicit["listeners"], wildcardListeners(l.explicit["advertised.listeners"]),
		"PLAINTEXT://:9092")
	port := 9093
	for strings.Contains(listeners+",", fmt.Sprintf(":%d,", port)) {
		port++
	}
	controller := fmt.Sprintf("localhost:%d", port)
	lines := []string{
		"process.roles=broker,controller",
		"node.id=" + cmp.Or(l.explicit["node.id"], "1"),
		"listeners=" + listeners + ",CONTROLLER://" + controller,
		"controller.listener.names=CONTROLLER",
		"controller.quorum.bootstrap.servers=" + controller,
	}
	if protocols := l.explicit["listener.security.protocol.map"]; protocols != "" {
		lines = append(lines, "listener.security.protocol.map="+protocols+",CONTROLLER:PLAINTEXT")
	}
	if variable, ok := strings.CutPrefix(l.origins[zookeeperConnect], originVariable); ok {
		for i, line := range lines {
			key, value, _ := strings.Cut(line, "=")
			name := strings.TrimPrefix(l.origins[key], originVariable)
			if sets, ok := EnvironmentKey(name); !ok || sets != key {
				// No existing environment variable sets this key, so derive a variable name from the key. This also
				// applies to node.id if its value was copied from KAFKA_BROKER_ID.
				name = strings.TrimSuffix(variable, "ZOOKEEPER_CONNECT") +
					strings.ToUpper(strings.ReplaceAll(key, ".", "_"))
			}
			lines[i] = name + "=" + value
		}
	}
	return errors.New("This configuration uses ZooKeeper, which Kafka removed in version 4.0.\n" +
		"To run a single-node cluster, replace zookeeper.*, broker.id and listeners with these lines:\n" +
		strings.Join(lines, "\n"))
}

// wildcardListeners derives listeners on all interfaces from the advertised listeners, as container images do when
// listeners is not set.
func wildcardListeners(advertised string) string {
	var listeners []string
	for _, entry := range splitList(javaTrim(advertised)) {
		if m := listenerURI.FindStringSubmatch(entry); m != nil {
			listeners = append(listeners, m[1]+"://:"+m[3])
		}
	}
	return strings.Join(listeners, ",")
}
