package cmdline

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/propfile"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/spelling"
	"moldau.dev/moldau/internal/kafka/config"
)

// origin identifies where the address of a cluster or schema registry was configured, such as in a flag or a file.
type origin int

const (
	fromDefault origin = iota
	fromEnvironment
	fromFile
	fromCommandLine
)

const bootstrapServers = "bootstrap.servers"

// configFile returns the path of the client properties file, or "" if there is none. It also returns the name of the
// flag or environment variable that specified the path.
func (c *Connection) configFile() (file, namedBy string) {
	if c.file != "" {
		return c.file, "--command-config"
	}
	return c.env.Getenv(ConfigVariable), "$" + ConfigVariable
}

// flagProperty returns the last value that -X has for a key, or the empty string.
func (c *Connection) flagProperty(key string) string {
	for _, pair := range slices.Backward(c.pairs) {
		if k, value, _ := config.CutSetting(pair); k == key {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// hasProperty reports whether -X sets a key, even to an empty value.
func (c *Connection) hasProperty(key string) bool {
	return slices.ContainsFunc(c.pairs, func(pair string) bool {
		k, _, _ := config.CutSetting(pair)
		return k == key
	})
}

// brokerList returns the comma-separated bootstrap servers and their source. The order of precedence is -b, -X, the
// --command-config file, $MOLDAU_BROKERS, the $MOLDAU_CONFIG file, and the default. A context counts as a file. Call
// readSources first, or the context and the properties file are ignored.
func (c *Connection) brokerList() (string, origin) {
	given := cmp.Or(cleanList(strings.Join(c.brokers, ",")), cleanList(c.flagProperty(bootstrapServers)))
	inFile := cleanList(c.fileValues[bootstrapServers])
	variable := cleanList(c.env.Getenv(BrokersVariable))
	switch {
	case c.context != nil:
		return cleanList(c.context.Brokers()), fromFile
	case given != "":
		return given, fromCommandLine
	case inFile != "" && (c.file != "" || variable == ""):
		return inFile, fromFile
	case variable != "":
		return variable, fromEnvironment
	}
	return defaultBrokers, fromDefault
}

// cleanList removes spaces and empty entries from a comma-separated list of addresses. Kafka's clients skip an empty
// entry, but franz-go would take it for port 9092 of this machine, where another cluster may run.
func cleanList(list string) string {
	return strings.Join(strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }), ",")
}

// namedURL returns the URL of the service, which is empty if none was named. The order of precedence is the flag, -X,
// the properties file, and the environment variable.
func (r *Service) namedURL() (string, origin) {
	c, key := r.conn, r.prefix+"url"
	for _, source := range []struct {
		list   string
		origin origin
	}{
		{cmp.Or(r.flag, c.flagProperty(key)), fromCommandLine},
		{c.fileValues[key], fromFile},
		{c.env.Getenv(r.variable), fromEnvironment},
	} {
		if first, _, _ := strings.Cut(source.list, ","); first != "" {
			return first, source.origin
		}
	}
	return "", fromDefault
}

// readProperties returns the client properties of the file or the context, and of -X, which takes precedence.
func (c *Connection) readProperties() (map[string]string, error) {
	if err := c.readSources(); err != nil {
		return nil, err
	}
	values, ignored := map[string]string{}, []string{}
	for _, key := range sorts.SortedKeys(c.fileValues) {
		if c.usesFileKey(key) {
			values[key] = c.fileValues[key]
		} else {
			ignored = append(ignored, key)
		}
	}
	for _, pair := range c.pairs {
		key, value, ok := config.CutSetting(pair)
		if !ok {
			return nil, Usagef("-X %s: want key=value; %s", config.WithoutValue(pair), c.propertiesHint())
		}
		values[key] = strings.TrimSpace(value)
	}
	c.noteIgnored(ignored)
	return values, c.checkBrokers()
}

// readFile reads the properties file, if there is one, into fileValues. It reads the file only once, because it may be
// a pipe.
func (c *Connection) readFile() error {
	file, namedBy := c.configFile()
	if file == "" || c.unresolved != nil {
		return nil
	}
	values, unresolved, err := readPropertiesFile(file)
	if err != nil {
		return Usagef("%s: %w", namedBy, err)
	}
	c.fileValues, c.unresolved = values, unresolved
	return nil
}

// ReadClientProperties reads a properties file of a Kafka client and resolves its configuration providers. It trims the
// values, as Kafka's ConfigDef does.
func ReadClientProperties(file string) (map[string]string, error) {
	values, _, err := readPropertiesFile(file)
	return values, err
}

// readPropertiesFile is like ReadClientProperties, but also returns the properties as they are in the file.
func readPropertiesFile(file string) (values, unresolved map[string]string, _ error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, nil, err
	}
	unresolved, err = propfile.ParseMap(text)
	if err == nil {
		values = maps.Clone(unresolved)
		err = resolveProperties(values)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", file, err)
	}
	return values, unresolved, nil
}

// resolveProperties resolves the configuration providers in values, and trims the values.
func resolveProperties(values map[string]string) error {
	err := config.ResolveProviders(values, config.Sources{Environ: os.Environ(), ReadFile: os.ReadFile})
	for key, value := range values {
		values[key] = strings.TrimSpace(value)
	}
	return err
}

// SecurityProtocol returns the value of security.protocol in upper case.
func (c *Connection) SecurityProtocol() string {
	return strings.ToUpper(cmp.Or(c.flagProperty("security.protocol"), c.fileValues["security.protocol"], "PLAINTEXT"))
}

// usesFileKey reports whether the command uses the given key from the client properties file.
//
// Several programs often share one file. Like Kafka's tools, the command therefore ignores unknown keys in the file. It
// also ignores TLS or SASL keys that security.protocol does not need. Passing such a key with -X is an error.
func (c *Connection) usesFileKey(key string) bool {
	switch protocol := c.SecurityProtocol(); {
	case strings.HasPrefix(key, "ssl.") && !strings.HasSuffix(protocol, "SSL"),
		strings.HasPrefix(key, "sasl.") && !strings.HasPrefix(protocol, "SASL"):
		return false
	}
	return slices.Contains(c.propertyNames(), key)
}

// propertyName matches keys that look like property names and are therefore safe to print in errors. Other keys may be
// secrets: if a multi-line private key lacks a continuation backslash, its next line is parsed as a key.
var propertyName = regexp.MustCompile(`^[a-z][a-z0-9_-]*(\.[a-z0-9_-]+)+$`)

// noteIgnored prints a note that lists the ignored keys of the client properties file. A probably misspelled key gets a
// separate note with a suggestion.
func (c *Connection) noteIgnored(keys []string) {
	file, _ := c.configFile()
	file = cmp.Or(file, "client properties")
	var ofOtherProtocol, others []string
	unnamed := 0
	for _, key := range keys {
		_, ofBrokers := config.BrokerKeys().Lookup(key)
		known := ofBrokers || slices.Contains(strings.Fields(javaNames), key)
		switch hint, mistaken := c.correctionHint(key); {
		case slices.Contains(c.propertyNames(), key):
			ofOtherProtocol = append(ofOtherProtocol, key)
		case mistaken && !known:
			c.env.Notef("%s: ignoring the unknown property %s; %s", file, key, hint)
		case known || propertyName.MatchString(key):
			others = append(others, key)
		default:
			unnamed++
		}
	}
	if len(ofOtherProtocol) > 0 {
		c.env.Notef("%s: ignoring %s, because security.protocol is %s",
			file, strings.Join(ofOtherProtocol, ", "), c.SecurityProtocol())
	}
	if unnamed > 0 {
		others = append(others, human.Count(unnamed, "unrecognized line"))
	}
	if len(others) > 0 {
		c.env.Notef("%s: ignoring properties that this command does not use: %s", file, strings.Join(others, ", "))
	}
}

// correctionHint returns a hint that suggests the property that the user probably meant by an unknown key.
func (c *Connection) correctionHint(key string) (hint string, ok bool) {
	if ours, ok := librdkafkaNames[key]; ok {
		return "that is a librdkafka property, but this command uses the Java names: set " + ours, true
	}
	near, ok := spelling.Nearest(key, c.propertyNames())
	return "did you mean " + near + "?", ok
}

// checkBrokers returns an error if -X or the properties file appears to set bootstrap.servers, but has an empty value
// or a wrong key. The command would otherwise fall back to a source with lower precedence, and might connect to the
// wrong cluster.
func (c *Connection) checkBrokers() error {
	const hint = "set " + bootstrapServers + ", or name the brokers with -b"
	list, origin := c.brokerList()
	inPairs := c.hasProperty(bootstrapServers)
	switch {
	case origin == fromCommandLine:
		return nil
	case inPairs:
		return WithHint(Usagef("-X has no value for %s", bootstrapServers), hint)
	case origin == fromFile:
		return nil
	case origin == fromEnvironment && c.file == "":
		if inFile := cleanList(c.fileValues[bootstrapServers]); inFile != "" && inFile != list {
			c.env.Notef("using $%s (%s), which takes precedence over %s in $%s (%s)",
				BrokersVariable, list, bootstrapServers, ConfigVariable, inFile)
		}
		return nil
	}
	for _, key := range sorts.SortedKeys(c.fileValues) {
		if key == bootstrapServers {
			return WithHint(Usagef("the properties have no value for %s", key), hint)
		}
		_, misspelled := spelling.Nearest(key, []string{bootstrapServers})
		if misspelled || strings.Contains(key, "bootstrap") || strings.HasSuffix(key, "broker.list") {
			return WithHint(Usagef("the properties have %s, but no value for %s", key, bootstrapServers), hint)
		}
	}
	return nil
}
