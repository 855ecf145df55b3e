package kafkascripts

import (
	"cmp"
	"maps"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func commandPropertyFlag(alias string) flag {
	return flag{
		name: "command-property", aliases: []string{alias}, arg: "key=value", repeated: true,
		help: "A client property. It takes precedence over --command-config.",
	}
}

// consoleProperties holds the client properties of a console producer or consumer.
type consoleProperties struct {
	values map[string]string
	// err is the first error of a conversion.
	err error
}

// readConsoleProperties merges, in increasing order of precedence, the defaults, --command-config, --command-property,
// and the flags in flagKeys, which maps each flag to the property that it sets.
func readConsoleProperties(in *invocation, defaults, flagKeys map[string]string) (*consoleProperties, error) {
	fromFile, err := in.propertiesFile("command-config")
	if err != nil {
		return nil, err
	}
	values := maps.Clone(defaults)
	maps.Copy(values, fromFile)
	maps.Copy(values, in.keyValues("command-property"))
	for name, key := range flagKeys {
		if in.has(name) {
			values[key] = in.value(name)
		}
	}
	// The console tools always send and receive bytes.
	for _, key := range []string{"key.serializer", "value.serializer", "key.deserializer", "value.deserializer"} {
		delete(values, key)
	}
	return &consoleProperties{values: values}, nil
}

// take removes a property and returns its value. The remaining properties configure the connection.
func (p *consoleProperties) take(key, fallback string) string {
	value := cmp.Or(p.values[key], fallback)
	delete(p.values, key)
	return value
}

func (p *consoleProperties) takeInt(key string, fallback int32) int32 {
	value := p.take(key, strconv.Itoa(int(fallback)))
	n, err := strconv.ParseInt(value, 10, 32)
	if err != nil || n < 0 {
		p.reject(key, value)
	}
	return int32(n)
}

// takeSize is like takeInt for a number of bytes that may exceed 32 bits.
func (p *consoleProperties) takeSize(key string, fallback int64) int64 {
	value := p.take(key, strconv.FormatInt(fallback, 10))
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n <= 0 {
		p.reject(key, value)
	}
	return n
}

func (p *consoleProperties) takeMillis(key string, fallback time.Duration) time.Duration {
	return time.Duration(p.takeInt(key, millis(fallback))) * time.Millisecond
}

// takeBool takes a Boolean property whose default is true.
func (p *consoleProperties) takeBool(key string) bool {
	return takeChoice(p, key, "true", map[string]bool{"true": true, "false": false})
}

// takeChoice takes a property whose value must be a key of choices, in any case.
func takeChoice[T any](p *consoleProperties, key, fallback string, choices map[string]T) T {
	value := p.take(key, fallback)
	choice, ok := choices[strings.ToLower(value)]
	if !ok && p.err == nil {
		p.reject(key, value)
		p.err = cmdline.WithHint(p.err, "use one of %s", strings.Join(sorts.SortedKeys(choices), ", "))
	}
	return choice
}

func (p *consoleProperties) reject(key, value string) {
	p.err = cmp.Or(p.err, failf("Invalid value %s for configuration %s", value, key))
}

// toolProperties returns the properties of the line reader or the formatter: those in the file that fileFlag names,
// replaced by the pairs of pairFlag.
func toolProperties(in *invocation, fileFlag, pairFlag string) (stringProperties, error) {
	values := map[string]string{}
	if in.has(fileFlag) {
		var err error
		if values, err = readProperties(in.value(fileFlag)); err != nil {
			return nil, err
		}
	}
	maps.Copy(values, in.keyValues(pairFlag))
	return values, nil
}

// stringProperties holds the properties of the line reader or the formatter. An empty value differs from none.
type stringProperties map[string]string

func (p stringProperties) get(key, fallback string) string {
	if value, ok := p[key]; ok {
		return value
	}
	return fallback
}

func (p stringProperties) isTrue(key, fallback string) bool {
	return strings.EqualFold(strings.TrimSpace(p.get(key, fallback)), "true")
}

// simpleName returns the name of a Java class without its package. Kafka has moved several classes between packages.
func simpleName(class string) string { return class[strings.LastIndexByte(class, '.')+1:] }
