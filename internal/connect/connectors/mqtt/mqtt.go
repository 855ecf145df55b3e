// Package mqtt implements the MQTT connectors. MqttSourceConnector and MqttSinkConnector are clients of an MQTT broker,
// with the settings of Confluent's connectors. MqttEndpointSourceConnector is a server to which devices publish.
package mqtt

import (
	"fmt"
	"strings"

	"moldau.dev/moldau/connect"
)

// Plugins returns the MQTT connectors.
func Plugins() []connect.Plugin {
	return []connect.Plugin{sourcePlugin(), sinkPlugin(), endpointPlugin()}
}

// These are the keys of the headers that both sources write.
const (
	headerPrefix    = "mqtt."
	headerQoS       = headerPrefix + "qos"
	headerRetained  = headerPrefix + "retained"
	headerDuplicate = headerPrefix + "duplicate"
)

var (
	stringSchema  = &connect.Schema{Type: connect.TypeString}
	bytesSchema   = &connect.Schema{Type: connect.TypeBytes}
	int32Schema   = &connect.Schema{Type: connect.TypeInt32}
	booleanSchema = &connect.Schema{Type: connect.TypeBoolean}
)

// newRecord returns the record for a message. An empty payload does not become a tombstone.
func newRecord(kafkaTopic, mqttTopic string, payload []byte, headers []connect.Header) connect.Record {
	if payload == nil {
		payload = []byte{}
	}
	return connect.Record{
		Topic:   kafkaTopic,
		Headers: headers,
		Key: connect.Data{
			Schema: stringSchema,
			Value:  mqttTopic,
		},
		Value: connect.Data{Schema: bytesSchema, Value: payload},
	}
}

func intHeader(key string, value int32) connect.Header {
	return connect.Header{Key: key, Data: connect.Data{Schema: int32Schema, Value: value}}
}

func boolHeader(key string, value bool) connect.Header {
	return connect.Header{Key: key, Data: connect.Data{Schema: booleanSchema, Value: value}}
}

// isTopicName reports whether a message may be published to the MQTT topic.
func isTopicName(topic string) bool { return topic != "" && !strings.ContainsAny(topic, "+#\x00") }

// checkFilter returns an error unless filter is a topic filter (MQTT 5, section 4.7).
func checkFilter(filter string) error {
	levels := strings.Split(filter, "/")
	for i, level := range levels {
		if filter == "" || level != "+" && strings.ContainsAny(level, "+#") && (level != "#" || i < len(levels)-1) {
			return fmt.Errorf("%q is not a topic filter. + must be a whole level, and # the whole last level", filter)
		}
	}
	return nil
}

// matches reports whether a valid filter matches a topic name.
func matches(filter, topic string) bool {
	if strings.HasPrefix(topic, "$") && !strings.HasPrefix(filter, "$") {
		return false
	}
	for {
		pattern, patterns, hasPatterns := strings.Cut(filter, "/")
		level, levels, hasLevels := strings.Cut(topic, "/")
		switch {
		case pattern == "#":
			return true
		case pattern != "+" && pattern != level:
			return false
		case !hasPatterns || !hasLevels:
			return hasPatterns == hasLevels || patterns == "#"
		}
		filter, topic = patterns, levels
	}
}
