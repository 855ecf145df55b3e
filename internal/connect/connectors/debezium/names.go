package debezium

import (
	"fmt"
	"strings"
	"unicode/utf16"
)

const maxTopicLength = 249

func isLetter(c rune) bool { return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' }
func isDigit(c rune) bool  { return '0' <= c && c <= '9' }

// javaChars returns the characters of a Java string. Debezium counts and replaces these, and not code points.
func javaChars(s string) []uint16 { return utf16.Encode([]rune(s)) }

// topic joins the parts of a topic name.
func (c *Config) topic(parts ...string) string {
	return strings.Join(parts, c.settings.String("topic.delimiter"))
}

func (c *Config) topicOf(id TableID) string {
	return sanitizeTopic(c.topic(c.Prefix, id.Namespace, id.Name))
}

// sanitizeTopic replaces the characters that Kafka does not allow in a topic name by underscores.
func sanitizeTopic(name string) string {
	var valid []byte
	for _, char := range javaChars(name) {
		if c := rune(char); !isLetter(c) && !isDigit(c) && c != '.' && c != '-' {
			char = '_'
		}
		valid = append(valid, byte(char))
	}
	return string(valid[:min(len(valid), maxTopicLength)])
}

// SchemaName applies schema.name.adjustment.mode.
func (c *Config) SchemaName(name string) string {
	return AdjustName(name, c.settings.String("schema.name.adjustment.mode"), true)
}

func (c *Config) fieldName(name string) string {
	return AdjustName(name, c.settings.String("field.name.adjustment.mode"), false)
}

// AdjustName replaces the characters that Avro does not allow. The mode avro_unicode also replaces underscores, because
// it uses them for escaping.
func AdjustName(name, mode string, allowDots bool) string {
	if mode == "none" {
		return name
	}
	var adjusted strings.Builder
	for i, char := range javaChars(name) {
		switch c := rune(char); {
		case isLetter(c), i > 0 && (isDigit(c) || allowDots && c == '.'):
			adjusted.WriteRune(c)
		case mode == "avro" && isDigit(c):
			adjusted.WriteString("_" + string(c))
		case mode == "avro":
			adjusted.WriteByte('_')
		case c <= 0xff:
			fmt.Fprintf(&adjusted, "_u00%x", c)
		default:
			fmt.Fprintf(&adjusted, "_u%x", c)
		}
	}
	return adjusted.String()
}
