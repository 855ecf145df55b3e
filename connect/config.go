package connect

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
)

// Config holds the checked settings of a plug-in. Its getters return the default for a missing key, and the zero value
// if there is no default. They panic for a name that the plug-in has not declared.
type Config struct {
	// Files is the part of the file system that the worker allows. A plug-in must use it for every path that comes from
	// a setting.
	Files Files
	// Buckets lists the S3 buckets for which a plug-in may use the worker's own AWS credentials.
	Buckets []string
	// Monitor is that of the task in which the plug-in runs, so that converters and transforms can raise alerts too.
	// Outside a task, it discards all calls. It is never nil.
	Monitor Monitor

	original map[string]string
	values   map[string]string
	isSet    map[string]bool
	unknown  []string
}

// NewConfig checks values against settings. The error joins one *SettingError for each mistake. Keys that match no
// setting are not an error; see Config.Unknown. The Config is usable even if there is an error.
func NewConfig(settings []Setting, values map[string]string) (*Config, error) {
	c := &Config{Monitor: noMonitor{}, original: values, values: map[string]string{}, isSet: map[string]bool{}}
	var errs []error
	for _, s := range settings {
		if s.isFamily() {
			continue
		}
		key, value := s.Name, s.Default
		for _, name := range append([]string{s.Name}, s.Aliases...) {
			if given, ok := values[name]; ok {
				key, value, c.isSet[s.Name] = name, given, true
				break
			}
		}
		c.values[s.Name] = ""
		if value == "" && !c.isSet[s.Name] && !s.Required {
			continue
		}
		parsed, err := s.parse(value)
		if err != nil {
			errs = append(errs, &SettingError{key, err})
		}
		c.values[s.Name] = parsed
	}
	for _, key := range sorts.SortedKeys(values) {
		switch s := Lookup(settings, key); {
		case s == nil:
			c.unknown = append(c.unknown, key)
		case s.isFamily():
			if _, err := s.parse(values[key]); err != nil {
				errs = append(errs, &SettingError{key, err})
			}
		}
	}
	return c, errors.Join(errs...)
}

// Lookup returns the setting that declares key, or nil. An exact name or alias takes precedence over a family, and an
// earlier family over a later one.
func Lookup(settings []Setting, key string) *Setting {
	var family *Setting
	for i := range settings {
		switch s := &settings[i]; {
		case !s.Matches(key):
		case !s.isFamily():
			return s
		case family == nil:
			family = s
		}
	}
	return family
}

// String returns the value of a setting of any type.
func (c *Config) String(name string) string {
	value, ok := c.values[name]
	if !ok {
		panic(fmt.Sprintf("connect: the setting %s is not declared in Plugin.Settings", name))
	}
	return value
}

// IsSet reports whether the configuration contains the setting, under its name or under an alias.
func (c *Config) IsSet(name string) bool {
	_ = c.String(name) // Panic if the setting is not declared.
	return c.isSet[name]
}

// Bool returns the value of a SettingBool.
func (c *Config) Bool(name string) bool { return c.String(name) == "true" }

// Int returns the value of a SettingInt.
func (c *Config) Int(name string) int { return int(c.Long(name)) }

// Long returns the value of a SettingLong.
func (c *Config) Long(name string) int64 {
	n, _ := strconv.ParseInt(c.String(name), 10, 64)
	return n
}

// Double returns the value of a SettingDouble.
func (c *Config) Double(name string) float64 {
	f, _ := strconv.ParseFloat(c.String(name), 64)
	return f
}

// Millis returns the value of an integer setting whose unit is milliseconds. Values above 100 years count as 100 years.
func (c *Config) Millis(name string) time.Duration {
	const limit = 100 * 365 * secondsPerDay * 1000
	return time.Duration(min(max(c.Long(name), -limit), limit)) * time.Millisecond
}

// List returns the elements of a SettingList, without empty ones.
func (c *Config) List(name string) []string { return splitList(c.String(name)) }

// WithPrefix returns the unchanged values of all keys that start with prefix. The keys of the result lack the prefix.
// The configuration of a connector includes the worker's keys, such as name and topics.
func (c *Config) WithPrefix(prefix string) map[string]string {
	values := map[string]string{}
	for key, value := range c.original {
		if rest, ok := strings.CutPrefix(key, prefix); ok {
			values[rest] = value
		}
	}
	return values
}

// Raw returns the value of a key with its surrounding spaces, and whether the configuration contains the key. It is
// meant for separators.
func (c *Config) Raw(key string) (string, bool) {
	value, ok := c.original[key]
	return value, ok
}

// IsTolerant reports whether the configuration of a connector has errors.tolerance=all.
func (c *Config) IsTolerant() bool {
	return strings.EqualFold(strings.TrimSpace(c.original["errors.tolerance"]), "all")
}

// Unknown returns the sorted keys that match no setting.
func (c *Config) Unknown() []string { return c.unknown }
