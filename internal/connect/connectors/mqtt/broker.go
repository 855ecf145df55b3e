package mqtt

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/eclipse/paho.mqtt.golang/packets"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/security/tlsconfig"
)

const (
	// maxBrokerPacket limits the size of a packet from a broker.
	maxBrokerPacket = 16 << 20
	// disconnectMillis is how long a client tries to send DISCONNECT.
	disconnectMillis = 250
)

// brokerSettings returns the settings that the source and the sink share, and their own.
func brokerSettings(own ...connect.Setting) []connect.Setting {
	secure := tlsconfig.ClientSettings("mqtt.")
	for name, alias := range map[string]string{
		"truststore.location": "trust.store.path", "truststore.password": "trust.store.password",
		"keystore.location": "key.store.path", "keystore.password": "key.store.password",
	} {
		connect.Lookup(secure, "mqtt.ssl."+name).Aliases = []string{"mqtt.ssl." + alias}
	}
	return slices.Concat([]connect.Setting{
		{
			Name: "mqtt.server.uri", Type: connect.SettingList, Required: true,
			Doc: "The brokers to try in order, such as tcp://host:1883. The schemes are tcp, ssl, ws and wss.",
		},
		{Name: "mqtt.username", Doc: "The user name for the broker."},
		{Name: "mqtt.password", Type: connect.SettingPassword, Doc: "The password for the broker."},
		{
			Name:    "mqtt.qos",
			Type:    connect.SettingInt,
			Default: "0",
			Max:     2,
			Doc:     "The QoS. With 0, messages can be lost.",
		},
		{
			Name: "mqtt.connect.timeout.seconds", Type: connect.SettingInt, Default: "30", Min: 1,
			Doc: "How long to wait for a connection to one broker.",
		},
		{
			Name: "mqtt.keepalive.interval.seconds", Type: connect.SettingInt, Default: "60", Min: 1, Max: 65535,
			Doc: "The interval at which an idle connection is checked.",
		},
		{Name: "max.retry.time.ms", Support: connect.Ignored},
		{Name: "confluent.*", Support: connect.Ignored},
	}, own, secure)
}

// broker holds the settings for connecting to an MQTT broker with MQTT 3.1.1.
type broker struct {
	urls               []*url.URL
	user, password     string
	qos                byte
	timeout, keepAlive time.Duration
	tls                *tls.Config
}

func newBroker(config *connect.Config) (b broker, err error) {
	b = broker{
		user: config.String(
			"mqtt.username",
		),
		password:  config.String("mqtt.password"),
		qos:       byte(config.Int("mqtt.qos")),
		timeout:   time.Duration(config.Int("mqtt.connect.timeout.seconds")) * time.Second,
		keepAlive: time.Duration(config.Int("mqtt.keepalive.interval.seconds")) * time.Second,
	}
	ports := map[string]string{"tcp": "1883", "mqtt": "1883", "ssl": "8883", "mqtts": "8883", "ws": "80", "wss": "443"}
	for _, text := range config.List("mqtt.server.uri") {
		u, err := url.Parse(text)
		if err != nil || ports[u.Scheme] == "" || u.Hostname() == "" || u.User != nil {
			return b, connect.Invalidf("mqtt.server.uri", "each address must have the form tcp://HOST:PORT, "+
				"or ssl, ws or wss instead of tcp. Put credentials into mqtt.username and mqtt.password")
		}
		u.Host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), ports[u.Scheme]))
		b.urls = append(b.urls, u)
	}
	b.tls, err = tlsconfig.Client(config, "mqtt.")
	return b, err
}

// String returns the addresses of the brokers. It omits their queries, which can hold tokens.
func (b *broker) String() string {
	var addresses []string
	for _, u := range b.urls {
		addresses = append(addresses, u.Scheme+"://"+u.Host)
	}
	return strings.Join(addresses, ", ")
}

// options returns the options for a clean session with a random client ID. Every broker must accept 23 characters.
//
// The client does not reconnect by itself. Its packet identifiers and acknowledgements belong to one connection, so the
// connectors create a new client instead.
func (b *broker) options() *paho.ClientOptions {
	options := paho.NewClientOptions().SetClientID("moldau" + rand.Text()[:17]).SetProtocolVersion(version311).
		SetUsername(b.user).SetPassword(b.password).SetTLSConfig(b.tls).SetAutoReconnect(false).
		SetConnectTimeout(b.timeout).SetWriteTimeout(b.timeout).SetKeepAlive(b.keepAlive).
		SetMaxIncomingPacketSize(maxBrokerPacket)
	options.Servers = b.urls
	return options
}

// connection is a client that has connected once.
type connection struct {
	paho.Client
	// ctx ends with the connection. Its cause is the reason.
	ctx context.Context
	end context.CancelCauseFunc
}

// newConnection returns a connection whose options can still refer to it. It ends with ctx at the latest.
func newConnection(ctx context.Context) *connection {
	c := new(connection)
	c.ctx, c.end = context.WithCancelCause(ctx)
	return c
}

// open connects to the broker. The error is retriable.
func (c *connection) open(b *broker, options *paho.ClientOptions) error {
	c.Client = paho.NewClient(options.SetConnectionLostHandler(func(_ paho.Client, err error) {
		c.end(connect.Retriable(fmt.Errorf("the connection to the MQTT broker at %s was lost: %w", b, err)))
	}))
	err := c.await(c.Connect())
	if err == nil {
		return nil
	}
	c.close()
	setting := "mqtt.server.uri"
	if errors.Is(err, packets.ErrorRefusedBadUsernameOrPassword) || errors.Is(err, packets.ErrorRefusedNotAuthorised) {
		setting = "mqtt.username"
	}
	return connect.Retriable(connect.Invalidf(setting, "cannot connect to the MQTT broker at %s: %w", b, err))
}

// await waits for the result of an operation, or for the end of the connection.
func (c *connection) await(token paho.Token) error {
	select {
	case <-token.Done():
		return connect.Retriable(token.Error())
	case <-c.ctx.Done():
		return context.Cause(c.ctx)
	}
}

// close does nothing if c is nil.
func (c *connection) close() {
	if c != nil {
		c.end(nil)
		c.Disconnect(disconnectMillis)
	}
}

// Check implements connect.Checker. Its clean session does not disturb that of a running task.
func (b *broker) Check(ctx context.Context) error {
	c := newConnection(ctx)
	err := c.open(b, b.options())
	if err == nil {
		c.close()
	}
	return err
}
