package connect

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// SettingType is the syntax of a setting's value.
type SettingType uint8

// These are the types of settings. Spaces around a value are ignored, as in Kafka.
const (
	SettingString   SettingType = iota
	SettingBool                 // true or false, in any case
	SettingInt                  // a 32-bit integer
	SettingLong                 // a 64-bit integer
	SettingDouble               // a floating-point number
	SettingList                 // strings separated by commas
	SettingPassword             // a string that the worker never shows
)

// String returns the name of the type in Kafka's ConfigDef, such as BOOLEAN.
func (t SettingType) String() string {
	return [...]string{"STRING", "BOOLEAN", "INT", "LONG", "DOUBLE", "LIST", "PASSWORD"}[t]
}

// Support says what a plug-in does with a setting.
type Support uint8

const (
	// Supported means that the plug-in implements the setting.
	Supported Support = iota
	// Ignored means that the setting has no effect, and that this cannot change any result. An example is the size of
	// a queue that only the equivalent Java connector has.
	Ignored
	// Unsupported means that the setting would change the results, and is not implemented. Every value except the
	// default is an error.
	Unsupported
)

// Setting declares a configuration key of a plug-in.
//
// In Apache Kafka: ConfigDef.ConfigKey.
type Setting struct {
	// Name is the key. A name with * declares a family of keys, such as "producer.*". Config.WithPrefix reads these.
	Name string
	// Aliases lists other keys for the same setting, such as former names. Name takes precedence.
	Aliases []string
	Type    SettingType
	// Default is the value if the key is missing.
	Default string
	// Required is true if the value must not be empty.
	Required bool
	// Values, if not nil, lists the allowed values. They are compared without regard to case, and Config returns the
	// spelling of this list. In a list setting, they apply to each element.
	Values []string
	// Min and Max are the inclusive bounds of an integer. Min defaults to 0. If Max is 0, only the type limits it.
	Min, Max int64
	// Doc states the meaning and the unit. For an Unsupported setting, it says what to do instead, and may be empty.
	Doc     string
	Support Support
}

// Matches reports whether key is the setting's name, one of its aliases, or a member of its family.
func (s *Setting) Matches(key string) bool {
	if s.isFamily() {
		// A slash is special in a path, but not in a key.
		matches, _ := path.Match(s.Name, strings.ReplaceAll(key, "/", "_"))
		return matches
	}
	return key == s.Name || slices.Contains(s.Aliases, key)
}

func (s *Setting) isFamily() bool { return strings.Contains(s.Name, "*") }

// parse checks a value, and returns it in its canonical spelling. Its errors never contain a password.
func (s *Setting) parse(value string) (string, error) {
	value = strings.TrimSpace(value)
	switch {
	case s.Support == Ignored:
		return value, nil
	case s.Support == Unsupported:
		if value == "" || strings.EqualFold(value, s.Default) {
			return s.Default, nil
		}
		return "", fmt.Errorf("this setting would change the results and is not supported. %s",
			cmp.Or(s.Doc, "Remove it, or run the connector on a Java worker."))
	case value == "" && s.Required:
		return "", errors.New("a value is required")
	}
	switch s.Type {
	case SettingBool:
		return oneOf(value, []string{"true", "false"})
	case SettingInt:
		return s.parseInteger(value, math.MaxInt32)
	case SettingLong:
		return s.parseInteger(value, math.MaxInt64)
	case SettingDouble:
		if _, err := strconv.ParseFloat(value, 64); err != nil {
			return "", fmt.Errorf("%q is not a number", value)
		}
	case SettingList:
		elements := splitList(value)
		for i := range elements {
			var err error
			if elements[i], err = oneOf(elements[i], s.Values); err != nil {
				return "", err
			}
		}
		return strings.Join(elements, ","), nil
	case SettingString:
		return oneOf(value, s.Values)
	}
	return value, nil
}

func (s *Setting) parseInteger(value string, typeMax int64) (string, error) {
	n, err := strconv.ParseInt(value, 10, 64)
	switch limit := cmp.Or(s.Max, typeMax); {
	case err != nil:
		return "", fmt.Errorf("%q is not an integer", value)
	case n < s.Min:
		return "", fmt.Errorf("the value must be at least %d, but is %d", s.Min, n)
	case n > limit:
		return "", fmt.Errorf("the value must be at most %d, but is %d", limit, n)
	}
	return value, nil
}

// oneOf returns the element of allowed that equals value without regard to case. If allowed is nil, it returns value.
func oneOf(value string, allowed []string) (string, error) {
	if allowed == nil {
		return value, nil
	}
	for _, candidate := range allowed {
		if strings.EqualFold(candidate, value) {
			return candidate, nil
		}
	}
	choices := slices.DeleteFunc(slices.Clone(allowed), func(choice string) bool { return choice == "" })
	return "", fmt.Errorf("%q is not supported. Use one of: %s", value, strings.Join(choices, ", "))
}

func splitList(value string) (elements []string) {
	for element := range strings.SplitSeq(value, ",") {
		element = strings.TrimSpace(element)
		if element != "" {
			elements = append(elements, element)
		}
	}
	return elements
}

// SettingError is a mistake in one setting. Several of them can be combined with errors.Join.
type SettingError struct {
	// Name is the key of the setting.
	Name string
	Err  error
}

// Invalidf returns a *SettingError for the named setting. The message should say what is wrong and what to do.
func Invalidf(name, format string, args ...any) error {
	return &SettingError{Name: name, Err: fmt.Errorf(format, args...)}
}

// Error returns the key and the message.
func (e *SettingError) Error() string { return e.Name + ": " + e.Err.Error() }

// Unwrap returns e.Err.
func (e *SettingError) Unwrap() error { return e.Err }
