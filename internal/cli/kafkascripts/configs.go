package kafkascripts

import (
	"cmp"
	"context"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

// These constants are the entity types of kafka-configs.
const (
	entityTopics        = "topics"
	entityClients       = "clients"
	entityUsers         = "users"
	entityBrokers       = "brokers"
	entityIPs           = "ips"
	entityClientMetrics = "client-metrics"
	entityGroups        = "groups"
	entityLoggers       = "broker-loggers"
)

// configsScript corresponds to ConfigCommand.
func configsScript() script {
	return script{
		name:       "kafka-configs",
		summary:    "Describe and change the configuration of topics, brokers and groups, quotas, and SCRAM users.",
		equivalent: "moldau configs",
		classes:    []string{"ConfigCommand"},
		run:        runConfigs,
		flags: connectionFlags(
			bootstrapControllerFlag(),
			flag{name: "describe", help: "Show the configuration of entities."},
			flag{name: "alter", help: "Change the configuration of an entity."},
			flag{name: "all", help: "With --describe, also show static and default values."},
			flag{
				name: "entity-type", arg: "type", repeated: true,
				help: "topics, clients, users, brokers, broker-loggers, ips, client-metrics or groups.",
			},
			flag{name: "entity-name", arg: "name", repeated: true, help: "The name of the entity."},
			flag{name: "entity-default", help: "The default entity of clients, users, brokers or ips."},
			flag{name: "add-config", arg: "k1=v1,k2=[v1,v2]", help: "The values to set."},
			flag{name: "add-config-file", arg: "file", help: "A properties file with the values to set."},
			flag{name: "delete-config", arg: "k1,k2", repeated: true, help: "The keys to remove."},
			flag{name: "topic", arg: "topic", help: "A topic."},
			flag{name: "client", arg: "id", help: "A client ID."},
			flag{name: "client-defaults", help: "The defaults for all clients."},
			flag{name: "user", arg: "name", help: "A user."},
			flag{name: "user-defaults", help: "The defaults for all users."},
			flag{name: "broker", arg: "id", help: "A broker."},
			flag{name: "broker-defaults", help: "The defaults for all brokers."},
			flag{name: "broker-logger", arg: "id", help: "The log levels of a broker."},
			flag{name: "ip", arg: "address", help: "An IP address."},
			flag{name: "ip-defaults", help: "The defaults for all IP addresses."},
			flag{name: "group", arg: "group", help: "A group."},
			flag{name: "client-metrics", arg: "name", help: "A subscription to client metrics."},
			flag{name: "force", help: "Has no effect. Kafka 3 accepted it."},
		),
	}
}

// configEntity is the entity that a command line of kafka-configs names. It has two types only for the clients of a
// user. names[i] belongs to types[i], and the empty name is the default entity. Missing names select all entities.
type configEntity struct{ types, names []string }

func (e configEntity) hasType(types ...string) bool {
	return slices.ContainsFunc(types, func(t string) bool { return slices.Contains(e.types, t) })
}

func (e configEntity) hasName() bool { return strings.Join(e.names, "") != "" }

// singular returns the first type in the singular.
func (e configEntity) singular() string { return strings.TrimSuffix(e.types[0], "s") }

func runConfigs(ctx context.Context, in *invocation) error {
	if in.count("describe", "alter") != 1 {
		return usagef("Command must include exactly one action: --describe, --alter")
	}
	entity := parseConfigEntity(in)
	err := cmp.Or(in.exclude("describe", "add-config", "delete-config"), checkEntityTypes(in, entity))
	if err != nil {
		return err
	}
	if err := cmp.Or(checkEntityNames(ctx, in, entity), checkAlterConfigFlags(in, entity)); err != nil {
		return err
	}
	c, err := in.connectToEither(ctx)
	switch {
	case err != nil:
		return err
	case in.has("alter"):
		return alterConfigs(ctx, in, c, entity)
	case entity.hasType(entityUsers, entityClients, entityIPs):
		return describeQuotasAndCredentials(ctx, in, c, entity)
	default:
		return describeResources(ctx, in, c, entity)
	}
}

// entityShorthands lists the flags that stand for a type and a name, in the order in which Kafka's tool reads them.
var entityShorthands = []struct{ flagName, entityType string }{
	{"topic", entityTopics},
	{"client", entityClients},
	{"user", entityUsers},
	{"broker", entityBrokers},
	{"broker-logger", entityLoggers},
	{"ip", entityIPs},
	{"client-metrics", entityClientMetrics},
	{"group", entityGroups},
	{"client-defaults", entityClients},
	{"user-defaults", entityUsers},
	{"broker-defaults", entityBrokers},
	{"ip-defaults", entityIPs},
}

func parseConfigEntity(in *invocation) configEntity {
	e := configEntity{types: in.values("entity-type")}
	for _, g := range in.given {
		if g.name == "entity-name" || g.name == "entity-default" {
			e.names = append(e.names, g.value)
		}
	}
	for _, s := range entityShorthands {
		if in.has(s.flagName) {
			e.types = append(e.types, s.entityType)
			e.names = append(e.names, in.value(s.flagName))
		}
	}
	return e
}

func checkEntityTypes(in *invocation, e configEntity) error {
	if repeated := duplicates(e.types); repeated != nil {
		return usagef("Duplicate entity type(s) specified: %s", strings.Join(repeated, ","))
	}
	if in.count("bootstrap-server", "bootstrap-controller") == 0 {
		return usagef("Either --bootstrap-server or --bootstrap-controller must be specified.")
	}
	valid := []string{
		entityTopics, entityClients, entityUsers, entityBrokers, entityIPs, entityClientMetrics, entityGroups,
		entityLoggers,
	}
	for _, t := range e.types {
		if !slices.Contains(valid, t) {
			return usagef("Invalid entity type %s, the entity type must be one of %s with a --bootstrap-server or "+
				"--bootstrap-controller argument", t, strings.Join(valid, ", "))
		}
	}
	switch {
	case len(e.types) == 0:
		return usagef("At least one entity type must be specified")
	case len(e.types) > 1 && !slices.Equal(sortedSet(e.types), []string{entityClients, entityUsers}):
		return usagef("Only 'users' and 'clients' entity types may be specified together")
	case in.count("entity-type", "entity-name", "entity-default") > 0 && len(e.types) > len(in.values("entity-type")):
		return usagef("--entity-{type,name,default} should not be used in conjunction with specific entity flags")
	case in.count("bootstrap-server", "bootstrap-controller") == 2:
		return usagef("Only one of --bootstrap-server or --bootstrap-controller can be specified")
	}
	return nil
}

func checkEntityNames(ctx context.Context, in *invocation, e configEntity) error {
	if e.hasName() && e.hasType(entityBrokers, entityLoggers) {
		if _, err := strconv.ParseInt(e.names[0], 10, 32); err != nil {
			return usagef("The entity name for %s must be a valid integer broker id, but it is: %s",
				e.types[0], e.names[0])
		}
	}
	if e.hasName() && e.hasType(entityIPs) {
		if _, err := net.DefaultResolver.LookupHost(ctx, e.names[0]); err != nil {
			return usagef("The entity name for ips must be a valid IP or resolvable host, but it is: %s", e.names[0])
		}
	}
	hasDefault := e.hasType(entityUsers, entityClients, entityBrokers, entityIPs)
	switch {
	case in.has("describe") && in.has("entity-default") && !hasDefault:
		return usagef("--entity-default must not be specified with --describe of %s", e.types[0])
	case in.has("describe") && e.hasType(entityLoggers) && !e.hasName():
		return usagef("An entity name must be specified with --describe of %s", e.types[0])
	case in.has("alter") && hasDefault && len(e.names) == 0:
		return usagef("An entity-name or default entity must be specified with --alter of users, clients, brokers " +
			"or ips")
	case in.has("alter") && !hasDefault && !e.hasName():
		return usagef("An entity name must be specified with --alter of %s", e.types[0])
	}
	return nil
}

func checkAlterConfigFlags(in *invocation, e configEntity) error {
	switch {
	case !in.has("alter"):
		return nil
	case in.count("add-config", "add-config-file") == 2:
		return usagef("Only one of --add-config or --add-config-file must be specified")
	case in.count("add-config", "add-config-file", "delete-config") == 0:
		return usagef("At least one of --add-config, --add-config-file, or --delete-config must be specified with " +
			"--alter")
	case len(e.types) != len(e.names):
		return usagef("An entity name must be specified for every entity type")
	}
	return nil
}

// configChanges holds the values that kafka-configs sets and the keys that it removes.
type configChanges struct {
	set     map[string]string
	removed []string
}

// keys returns the removed keys, followed by the keys that are set.
func (c configChanges) keys() []string {
	return slices.Concat(c.removed, sorts.SortedKeys(c.set))
}

func alterConfigs(ctx context.Context, in *invocation, c *cluster, e configEntity) error {
	changes, err := parseConfigChanges(in)
	switch {
	case err != nil:
	case e.hasType(entityUsers, entityClients, entityIPs):
		err = alterQuotasOrCredentials(ctx, c, e, changes)
	default:
		err = alterResource(ctx, in, c, e, changes)
	}
	if err != nil {
		return err
	}
	c.awaitMetadata(ctx)
	if e.names[0] == "" {
		in.printf("Completed updating default config for %s in the cluster.\n", e.types[0])
	} else {
		in.printf("Completed updating config for %s %s.\n", e.singular(), e.names[0])
	}
	return nil
}

var validConfigKey = regexp.MustCompile(`^[$a-zA-Z0-9._-]*$`)

func parseConfigChanges(in *invocation) (configChanges, error) {
	changes := configChanges{set: map[string]string{}}
	for _, list := range in.values("delete-config") {
		for key := range strings.SplitSeq(list, ",") {
			key = strings.TrimSpace(key)
			if key != "" {
				changes.removed = append(changes.removed, key)
			}
		}
	}
	if in.has("add-config-file") {
		var err error
		if changes.set, err = readProperties(in.value("add-config-file")); err != nil {
			return changes, err
		}
	}
	for _, list := range in.values("add-config") {
		for _, pair := range splitOutsideBrackets(strings.TrimRight(list, ","), ',') {
			parts := splitOutsideBrackets(pair, '=')
			if len(parts) != 2 {
				return changes, usagef("requirement failed: Invalid entity config: all configs to be added must be " +
					`in the format "key=val" or  "key=[val1,val2]" to group values which contain commas.`)
			}
			value := strings.NewReplacer("[", "", "]", "").Replace(parts[1])
			changes.set[strings.TrimSpace(parts[0])] = strings.TrimSpace(value)
		}
	}
	for key := range changes.set {
		if !validConfigKey.MatchString(key) {
			return changes, usagef("Invalid character found for config key: %s", key)
		}
	}
	return changes, nil
}

// splitOutsideBrackets splits text at each separator, unless the next square bracket after it is a closing one.
func splitOutsideBrackets(text string, separator byte) []string {
	var parts []string
	inside := false
	end := len(text)
	for i := end - 1; i >= 0; i-- {
		switch {
		case text[i] == '[', text[i] == ']':
			inside = text[i] == ']'
		case text[i] == separator && !inside:
			parts = append(parts, text[i+1:end])
			end = i
		}
	}
	parts = append(parts, text[:end])
	slices.Reverse(parts)
	return parts
}
