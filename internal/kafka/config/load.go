package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Sources says where Load reads a node's configuration. Later fields win over
// earlier ones: Defaults, File, Properties, Environ, Overrides.
type Sources struct {
	// Defaults is used only where neither File nor Properties is given; nil
	// means Defaults().
	Defaults map[string]string
	// File is the path of a server.properties; empty is none.
	File string
	// Properties are values given by a program instead of a file.
	Properties map[string]string
	// Environ holds "NAME=value" as os.Environ does. KAFKA_* variables are read
	// as the official container image does, and CLUSTER_ID.
	Environ []string
	// Overrides are "key=value", from --override.
	Overrides []string
	// Hostname returns the name of this machine by which other machines reach it.
	// It is asked only where a listener is on all interfaces and nothing is
	// advertised. nil means Hostname.
	Hostname func() string
	// ReadFile reads File and the files of config providers; nil means
	// os.ReadFile.
	ReadFile func(name string) ([]byte, error)
}

// Warning is something odd that does not keep the node from starting.
type Warning string

// Defaults is the configuration of a node that is given none: a cluster of one
// that only this machine can reach. Internal topics keep Kafka's replication
// factors, which they grow to when other brokers join.
func Defaults() map[string]string {
	return map[string]string{
		"process.roles":                         "broker,controller",
		"node.id":                               "1",
		"listeners":                             "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
		"controller.listener.names":             "CONTROLLER",
		"controller.quorum.bootstrap.servers":   "localhost:9093",
		"listener.security.protocol.map":        "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
		"log.dirs":                              "./moldau-data",
		"transaction.state.log.min.isr":         "1",
		"share.coordinator.state.topic.min.isr": "1",
		"group.initial.rebalance.delay.ms":      "0",
	}
}

// Load reads and checks a node's start-up configuration. The error names everything that
// is wrong with it: the keys, where they were set, what is allowed and what to do. It comes
// with a configuration if the sources could be read, for a caller that has more to say
// about it: what could not be used there is as for a node without settings.
func Load(src Sources) (*Static, []Warning, error) {
	if src.ReadFile == nil {
		src.ReadFile = os.ReadFile
	}
	if src.Hostname == nil {
		src.Hostname = Hostname
	}
	src.Hostname = sync.OnceValue(src.Hostname)
	l := &loader{src: src, explicit: map[string]string{}, origins: map[string]string{}, wrong: map[string]bool{}}
	if err := l.gather(); err != nil {
		return nil, l.warnings, err
	}
	l.resolveProviders()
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
	// wrong are the keys that have been complained about: what follows from them is not worth a
	// second complaint.
	wrong map[string]bool
}

func (l *loader) fail(err error, keys ...string) {
	l.errs = append(l.errs, err)
	for _, key := range keys {
		l.wrong[key] = true
	}
}

func (l *loader) warn(format string, args ...any) {
	l.warnings = append(l.warnings, Warning(fmt.Sprintf(format, args...)))
}

func (l *loader) set(name, value, origin string) {
	l.explicit[name] = value
	l.origins[name] = origin
}

// gather reads all sources, the strongest last. The error is that of a file that cannot
// be read: without it, nothing else can be said.
func (l *loader) gather() error {
	defaults := l.src.Defaults
	if defaults == nil {
		defaults = Defaults()
	}
	useDefaults := l.src.File == "" && l.src.Properties == nil && !l.configuredByEnvironment()
	if useDefaults {
		for name, value := range defaults {
			l.set(name, value, "")
		}
	}
	if l.src.File != "" {
		text, err := l.src.ReadFile(l.src.File)
		if err != nil {
			return fmt.Errorf("read the configuration: %w. Give the path of a server.properties, or none to start with defaults", err)
		}
		properties, err := parseProperties(text)
		if err != nil {
			l.fail(fmt.Errorf("read the configuration %s: %w", l.src.File, err))
		}
		for _, p := range properties {
			if first, again := l.origins[p.Name]; again {
				l.warn("%s is set twice, at %s and at %s:%d; the last one counts", p.Name, first, l.src.File, p.Line)
			}
			l.set(p.Name, p.Value, fmt.Sprintf("%s:%d", l.src.File, p.Line))
		}
	}
	for name, value := range l.src.Properties {
		l.set(name, value, originProgram)
	}
	l.environment()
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

// configuredByEnvironment reports whether the environment holds a node's whole
// configuration, as with the official image, or did so in ZooKeeper's times: then our
// defaults, those for a single node, would only be in the way.
func (l *loader) configuredByEnvironment() bool {
	return slices.ContainsFunc(l.src.Environ, func(entry string) bool {
		variable, _, _ := strings.Cut(entry, "=")
		key, ok := EnvironmentKey(variable)
		return ok && (key == "process.roles" || key == zookeeperConnect)
	})
}

// adaptDefaults makes the defaults follow what was set beside them.
func (l *loader) adaptDefaults() {
	drop := func(name string) {
		if !l.given(name) {
			delete(l.explicit, name)
			delete(l.origins, name)
		}
	}
	if l.given("log.dir") {
		drop("log.dirs")
	}
	if l.given("controller.quorum.voters") {
		drop("controller.quorum.bootstrap.servers")
	}
	l.adaptToJoin()
	switch roles := l.list("process.roles"); {
	case !slices.Contains(roles, "controller"):
		if !l.given("listeners") && !l.joins {
			l.explicit["listeners"] = "PLAINTEXT://localhost:9092"
		}
		return
	case !slices.Contains(roles, "broker") && !l.given("listeners"):
		l.explicit["listeners"] = "CONTROLLER://localhost:9093"
	}
	l.addControllerListener(l.list("controller.listener.names"))
	// A node on its own finds itself at its own controller listener.
	if own, ok := l.controllerListener(); ok && l.given("listeners") && !l.given("controller.quorum.bootstrap.servers") {
		if own.wildcard() {
			own.Host = "localhost"
		}
		l.explicit["controller.quorum.bootstrap.servers"] = own.Address()
	}
}

// given reports whether a key was set by somebody, not by the defaults.
func (l *loader) given(name string) bool { return l.origins[name] != "" }

func (l *loader) list(name string) []string { return splitList(javaTrim(l.explicit[name])) }

// addControllerListener has a node on its own that was given listeners for clients only
// listen for controllers on the port after the first of them.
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
		l.explicit["listeners"] = strings.Join(append(listeners, fmt.Sprintf("%s://localhost:%d", controllers[0], port)), ",")
	}
}

// build parses every value, then checks them together.
func (l *loader) build() *Static {
	l.nodeID()
	v := l.parse()
	l.missing()
	for _, k := range brokerDef.keys {
		if k.Required && v[k.Name] == nil {
			v[k.Name], _ = k.Parse(Defaults()[k.Name]) // It has one of each.
		}
	}
	b, errs := newBroker(v, l.explicit)
	l.failTogether(errs)
	if b.Listeners == nil {
		l.wrong["listeners"] = true
	}
	l.failTogether(checkTogether(b, v))
	b.fillAdvertised(l.src.Hostname)
	b.BootstrapsFromItself = len(b.BootstrapServers) == 1 && l.isOwnController(b.BootstrapServers[0])
	if len(l.errs) == 0 {
		l.oddities(b)
	}
	return &Static{
		Broker: b, ClusterID: l.clusterID, File: l.src.File, Joins: l.joins,
		values: v, explicit: l.explicit, origins: l.origins, hostname: l.src.Hostname,
	}
}

// parse returns the value of every key, that of a node without settings where another one
// cannot be used.
func (l *loader) parse() values {
	v := defaultValues()
	for _, name := range slices.Sorted(maps.Keys(l.explicit)) {
		k, ok := staticKey(name)
		if !ok {
			l.unknown(name)
			continue
		}
		if l.wrong[name] {
			continue
		}
		value, err := k.Parse(l.explicit[name])
		if err != nil {
			l.wrong[name] = true
			if name != "broker.id" || l.explicit["node.id"] != l.explicit[name] { // That is told already.
				l.fail(l.explain(k, err))
			}
			continue
		}
		if quoted(l.explicit[name]) {
			l.warn("%s is in quotes, which are a part of its value here: remove them", name)
		}
		if list, ok := value.([]string); ok && len(list) < len(splitList(javaTrim(l.explicit[name]))) {
			l.warn("%s names something twice; it counts once: %s", name, strings.Join(list, ","))
		}
		v[name] = value
	}
	for _, name := range slices.Sorted(maps.Keys(l.explicit)) {
		if lack := refusing(name, l.explicit[name]); lack != nil {
			l.fail(fmt.Errorf("%s=%s%s asks for what this node cannot do: %s. %s", name, l.explicit[name], l.setAt(name), lack.why, lack.instead))
		}
	}
	if what := brokerDef.Ineffective(l.explicit); what != "" {
		l.warn("Settings without effect here: %s", what)
	}
	return v
}

// quoted reports whether somebody has put a value in quotes, which properties files do not
// know.
func quoted(value string) bool {
	return len(value) > 1 && (value[0] == '"' || value[0] == '\'') && value[len(value)-1] == value[0]
}

// nodeID copies node.id to broker.id, or the other way round: both are read.
func (l *loader) nodeID() {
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

// explain adds to Kafka's message where the value came from, what is allowed
// and what to do.
func (l *loader) explain(k *Key, err error) error {
	if k.Sensitive() {
		err = fmt.Errorf("the value of %s is not valid", k.Name)
	}
	hint := advice(k)
	if quoted(l.explicit[k.Name]) {
		hint = "Remove the quotes: here they are a part of the value."
	}
	return fmt.Errorf("%s%s. %s", strings.TrimSuffix(err.Error(), "."), l.setAt(k.Name), hint)
}

// setAt says in brackets where a value was set; it is empty for a default.
func (l *loader) setAt(name string) string {
	if l.origins[name] == "" {
		return ""
	}
	return " (set " + placeOf(l.origins[name]) + ")"
}

// failTogether complains about values that do not go together: Kafka's sentence, the values
// with where they were set, and what to do.
func (l *loader) failTogether(errs []error) {
	var wrong []string
	for _, err := range errs {
		e := (*Error)(nil)
		if !errors.As(err, &e) {
			l.fail(err)
			continue
		}
		if slices.ContainsFunc(e.Keys, func(key string) bool { return l.wrong[key] }) {
			continue
		}
		wrong = append(wrong, e.Keys...)
		var are []string
		for _, key := range e.Keys {
			if value := l.valueOf(key); value != "" {
				are = append(are, value)
			}
		}
		l.fail(fmt.Errorf("%s (%s). %s", strings.TrimSuffix(err.Error(), "."), cmp.Or(strings.Join(are, ", "), "not set"), e.Hint))
	}
	for _, key := range wrong {
		l.wrong[key] = true
	}
}

// valueOf returns a value as it was set, and where; empty if it is not set and has no default.
func (l *loader) valueOf(key string) string {
	k, _ := brokerDef.Lookup(key)
	value, set := l.explicit[key]
	switch {
	case k.Sensitive():
		return key
	case set && l.origins[key] != "":
		return key + "=" + value + " " + placeOf(l.origins[key])
	case set:
		return key + "=" + value
	case k.Default == nil || format(k.Default) == "":
		return ""
	}
	return key + "=" + format(k.Default) + " by default"
}

// advice says in words what a key accepts.
func advice(k *Key) string {
	var allowed string
	switch valid := k.Valid.(type) {
	case atLeast:
		allowed = "Set a number of " + bound(float64(valid)) + " or more"
	case between:
		allowed = "Set a number from " + bound(valid.min) + " to " + bound(valid.max)
	case gzipLevel:
		allowed = "Set a number from 1 to 9, or -1"
	case oneOf:
		allowed = "Set one of " + strings.Join(valid, ", ")
	case oneOfFold:
		allowed = "Set one of " + strings.Join(valid, ", ")
	case listOf:
		allowed = "Set a list of values with commas between them"
		if valid.allowed != nil {
			allowed = "Set a list of " + strings.Join(valid.allowed, ", ") + " with commas between them"
		}
	default:
		allowed = "Set " + typeInWords(k.Type)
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

func typeInWords(t Type) string {
	switch t {
	case Boolean:
		return "true or false"
	case Short:
		return "a whole number up to 32767"
	case Int:
		return "a whole number up to 2147483647"
	case Long:
		return "a whole number"
	case Double:
		return "a number"
	case List:
		return "a list of values with commas between them"
	}
	return "a text"
}

// missing complains about required keys that are not set.
func (l *loader) missing() {
	hints := map[string]string{
		"process.roles":             "Set it to broker,controller for a node that is both, or to one of them.",
		"node.id":                   "Give every node of the cluster a number of its own, from 0.",
		"controller.listener.names": "Name the listener of the controllers, for instance CONTROLLER.",
	}
	if _, zookeeper := l.explicit[zookeeperConnect]; zookeeper && l.explicit["process.roles"] == "" {
		l.fail(l.withoutZooKeeper(), "process.roles", "node.id", "controller.listener.names", "controller.quorum.bootstrap.servers")
		if l.explicit["listeners"] == "" {
			l.wrong["listeners"] = true // They are among the lines.
		}
		return
	}
	for _, k := range brokerDef.keys {
		if _, set := l.explicit[k.Name]; k.Required && !set {
			l.fail(&Error{Reason: fmt.Sprintf("Missing required configuration %q which has no default value. %s", k.Name, hints[k.Name])}, k.Name)
		}
	}
}

// zookeeperConnect is what every broker of former times had.
const zookeeperConnect = "zookeeper.connect"

// withoutZooKeeper returns the lines that a broker of former times needs now, or the variables.
func (l *loader) withoutZooKeeper() error {
	listeners := cmp.Or(l.explicit["listeners"], everywhere(l.explicit["advertised.listeners"]), "PLAINTEXT://:9092")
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
			if sets, ok := EnvironmentKey(name); !ok || sets != key { // node.id may come from broker.id.
				name = strings.TrimSuffix(variable, "ZOOKEEPER_CONNECT") + strings.ToUpper(strings.ReplaceAll(key, ".", "_"))
			}
			lines[i] = name + "=" + value
		}
	}
	return errors.New("This is the configuration of a broker with ZooKeeper, which Kafka has done without since 4.0.\n" +
		"For a cluster of this node alone, these lines take the place of zookeeper.*, broker.id and listeners:\n" + strings.Join(lines, "\n"))
}

// everywhere gives listeners on all interfaces for those that are advertised, as container images
// do that are told nothing else.
func everywhere(advertised string) string {
	var listeners []string
	for _, entry := range splitList(javaTrim(advertised)) {
		if m := listenerURI.FindStringSubmatch(entry); m != nil {
			listeners = append(listeners, m[1]+"://:"+m[3])
		}
	}
	return strings.Join(listeners, ",")
}
