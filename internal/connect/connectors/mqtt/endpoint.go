package mqtt

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/listener"
	"moldau.dev/moldau/internal/kafka"
)

func endpointPlugin() connect.Plugin {
	return connect.Plugin{
		Class: "moldau.connect.MqttEndpointSourceConnector",
		Doc:   "Accepts messages from MQTT 3.1.1 and 5 devices without a broker, and writes them to topics.",
		Settings: append([]connect.Setting{
			{
				Name: "topic.mappings", Type: connect.SettingList, Required: true,
				Doc: "Pairs of an MQTT topic filter and a Kafka topic, such as sensors/+/temp:temperatures,#:other. " +
					"The first match applies. Messages that match no filter are refused.",
			},
			{
				Name: "max.packet.bytes", Type: connect.SettingInt, Default: "262144", Min: 128, Max: 16 << 20,
				Doc: "The largest size of an MQTT packet. A record above the topic's max.message.bytes is refused.",
			},
		}, listener.Settings(1883, 20000)...),
		NewSource: newEndpoint,
	}
}

// mapping sends the messages that match an MQTT topic filter to a Kafka topic.
type mapping struct{ filter, topic string }

// identity names a session. The client IDs of different users are independent, so that a user cannot disconnect the
// devices of another one.
type identity struct{ principal, clientID string }

// endpoint is an MQTT server that accepts only publishers. A session lasts as long as its connection.
type endpoint struct {
	*listener.Server
	mappings       []mapping
	maxPacketBytes int
	closeTimeout   time.Duration

	// running ends when the task stops.
	running context.Context
	cluster connect.Cluster

	mu      sync.Mutex
	devices map[identity]*device
}

func newEndpoint(config *connect.Config) (connect.Source, error) {
	server, err := listener.New(config, "MQTT")
	e := &endpoint{
		Server: server, maxPacketBytes: config.Int("max.packet.bytes"), closeTimeout: defaultCloseTimeout,
		devices: map[identity]*device{},
	}
	for _, pair := range config.List("topic.mappings") {
		colon := strings.LastIndexByte(pair, ':')
		if colon < 0 {
			return nil, connect.Invalidf("topic.mappings", "%q must have the form FILTER:TOPIC", pair)
		}
		m := mapping{filter: pair[:colon], topic: pair[colon+1:]}
		if err := cmp.Or(checkFilter(m.filter), kafka.ValidateTopicName(m.topic)); err != nil {
			return nil, &connect.SettingError{Name: "topic.mappings", Err: err}
		}
		e.mappings = append(e.mappings, m)
	}
	if len(e.mappings) == 0 {
		return nil, connect.Invalidf("topic.mappings", "at least one mapping is required")
	}
	return e, err
}

func (e *endpoint) Open(ctx context.Context, task *connect.SourceTask) error {
	e.running, e.cluster = ctx, task.Cluster
	return e.ServeTCP(ctx, task, func(conn *listener.Conn) { newDevice(e, conn).serve() })
}

// route returns the Kafka topic for an MQTT topic, if the user may write to it.
func (e *endpoint) route(ctx context.Context, user connect.User, mqttTopic string) (string, error) {
	for _, m := range e.mappings {
		if matches(m.filter, mqttTopic) {
			return m.topic, asRefusal(listener.AuthorizeWrite(ctx, user, m.topic), codeNotAuthorized)
		}
	}
	return "", refuse(codeBadTopic, "the topic %.100q matches no filter in topic.mappings", mqttTopic)
}

// authorizeAny returns an error unless the user may write to at least one of the topics.
func (e *endpoint) authorizeAny(ctx context.Context, user connect.User) (err error) {
	for _, m := range e.mappings {
		if err = listener.AuthorizeWrite(ctx, user, m.topic); !errors.Is(err, connect.ErrDenied) {
			break
		}
	}
	return asRefusal(err, codeNotAuthorized)
}

// asRefusal adds an MQTT reason code to the error of a login or an authorization. It returns nil if err is nil.
func asRefusal(err error, codeIfDenied byte) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, connect.ErrDenied):
		return refusal{codeIfDenied, err}
	}
	return refusal{codeUnavailable, err}
}

// register makes d the holder of its identity, and returns the previous holder or nil.
func (e *endpoint) register(d *device) *device {
	e.mu.Lock()
	defer e.mu.Unlock()
	previous := e.devices[d.identity]
	e.devices[d.identity] = d
	return previous
}

func (e *endpoint) unregister(d *device) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.devices[d.identity] == d {
		delete(e.devices, d.identity)
	}
}
