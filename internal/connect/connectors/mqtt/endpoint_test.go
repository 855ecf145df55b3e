package mqtt

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	paho5 "github.com/eclipse/paho.golang/paho"
	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/connectors/listener/listenertest"
)

// server is an endpoint under test. The users app and other may write to the topic data, but not to private.
type server struct {
	*connecttest.SourceRun
	t       *testing.T
	address string
}

func startEndpoint(t *testing.T, settings map[string]string) *server {
	return startPlugin(t, endpointPlugin(), settings)
}

func startPlugin(t *testing.T, plugin connect.Plugin, settings map[string]string) *server {
	cluster := listenertest.Cluster{Topics: map[string][]string{"app": {"data"}, "other": {"data"}, "guest": nil}}
	run, address := listenertest.Start(t, plugin, cluster,
		map[string]string{"topic.mappings": "s/private:private,s/#:data"}, settings)
	return &server{run, t, address}
}

func (s *server) during(do func()) { listenertest.CommitDuring(s.t, s.SourceRun, do) }

// expect fails the test unless the next records have the values in want.
func (s *server) expect(want ...string) {
	s.t.Helper()
	if diff := cmp.Diff(want, valuesOf(s.Next(len(want)))); diff != "" {
		s.t.Fatalf("records (-want +got):\n%s", diff)
	}
}

func valuesOf(records []connect.Record) (values []string) {
	for _, r := range records {
		values = append(values, connecttest.Text(r.Value.Value))
	}
	return values
}

func describe(records []connect.Record) (lines []string) {
	for _, r := range records {
		line := fmt.Sprintf("%s %s %s", r.Topic, r.Key.Value, r.Value.Value)
		for _, h := range r.Headers {
			line += " " + h.Key + "=" + connecttest.Text(h.Value)
		}
		lines = append(lines, line)
	}
	return lines
}

func str(s string) string { return string([]byte{byte(len(s) >> 8), byte(len(s))}) + s }

func noProperties(version byte) string { return strings.Repeat("\x00", int(version-version311)) }

// connectPacket returns a CONNECT packet. The client has a will with the payload "gone", unless willTopic is empty.
func connectPacket(version byte, clientID, user string, keepAlive byte, willTopic string) []byte {
	flags, will := byte(0xc2), ""
	if willTopic != "" {
		flags, will = flags|4, noProperties(version)+str(willTopic)+str("gone")
	}
	return encode(typeConnect, []byte(str("MQTT")+string([]byte{version, flags, 0, keepAlive})+noProperties(version)+
		str(clientID)+will+str(user)+str(listenertest.Password))...)
}

func publishPacket(version, qos, id byte, topic, payload string) []byte {
	body := str(topic)
	if qos > 0 {
		body += string([]byte{0, id})
	}
	return encode(typePublish|qos<<1, []byte(body+noProperties(version)+payload)...)
}

// client sends and receives raw packets.
type client struct {
	net.Conn
	t      *testing.T
	reader *bufio.Reader
}

func (s *server) dial(packets ...[]byte) *client {
	conn := listenertest.Dial(s.t, "tcp", s.address)
	c := &client{conn, s.t, bufio.NewReader(conn)}
	c.send(packets...)
	return c
}

func (s *server) login(version byte, clientID, user, willTopic string) *client {
	s.t.Helper()
	c := s.dial(connectPacket(version, clientID, user, 0, willTopic))
	if got := c.receive(); !strings.HasPrefix(got, "20 0000") {
		s.t.Fatalf("the response to CONNECT is %s", got)
	}
	return c
}

func (c *client) send(packets ...[]byte) { c.Write(slices.Concat(packets...)) }

// receive returns the first byte and the body of the next packet in hexadecimal, or an error such as EOF.
func (c *client) receive() string {
	first, size, err := readHeader(c.reader)
	if err != nil {
		return err.Error()
	}
	body := make([]byte, size)
	io.ReadFull(c.reader, body)
	return strings.TrimSpace(fmt.Sprintf("%x %x", first, body))
}

func (c *client) expect(want ...string) {
	c.t.Helper()
	for i := range want {
		if got := c.receive(); got != want[i] {
			c.t.Errorf("packet %d is %q, want %q", i, got, want[i])
			return
		}
	}
}

func TestPahoPublishesWithMQTT311OverTLS(t *testing.T) {
	settings, secure := listenertest.TLS(t)
	s := startEndpoint(t, settings)
	s.during(func() {
		c := paho.NewClient(paho.NewClientOptions().AddBroker("ssl://" + s.address).SetTLSConfig(secure).
			SetClientID("d1").SetUsername("app").SetPassword(listenertest.Password))
		defer c.Disconnect(disconnectMillis)
		await := func(token paho.Token) {
			token.Wait()
			if token.Error() != nil {
				t.Error(token.Error())
			}
		}
		await(c.Connect())
		for qos := range byte(3) {
			await(c.Publish("s/1", qos, qos == 2, strings.Repeat("x", int(qos))))
		}
	})
	const origin = " mqtt.client.id=d1 mqtt.principal=User:app mqtt.qos="
	want := []string{
		"data s/1 " + origin + "0",
		"data s/1 x" + origin + "1",
		"data s/1 xx" + origin + "2 mqtt.retained=true",
	}
	if diff := cmp.Diff(want, describe(s.Records)); diff != "" {
		t.Error(diff)
	}
}

func TestPahoPublishesWithMQTT5(t *testing.T) {
	settings, secure := listenertest.TLS(t)
	s := startEndpoint(t, settings)
	c := paho5.NewClient(paho5.ClientConfig{Conn: tls.Client(listenertest.Dial(t, "tcp", s.address), secure)})
	connack, err := c.Connect(t.Context(), &paho5.Connect{
		CleanStart:   true,
		UsernameFlag: true,
		Username:     "app",
		PasswordFlag: true,
		Password:     []byte(listenertest.Password),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Disconnect(new(paho5.Disconnect))
	if p := connack.Properties; *p.MaximumQoS != 1 || *p.ServerKeepAlive != 400 || *p.MaximumPacketSize != 262144 {
		t.Errorf("CONNACK has %+v", p)
	}
	large := strings.Repeat("x", 100_000)
	s.during(func() {
		_, err = c.Publish(t.Context(), &paho5.Publish{
			Topic: "s/1", QoS: 1, Payload: []byte(large), Properties: &paho5.PublishProperties{
				ContentType: "text/plain", MessageExpiry: new(uint32(5)),
				User: paho5.UserProperties{{Key: "unit", Value: "K"}, {Key: "mqtt.principal", Value: "User:admin"}},
			},
		})
	})
	want := "data s/1 " + large + " mqtt.client.id=" + connack.Properties.AssignedClientID +
		" mqtt.principal=User:app mqtt.qos=1 mqtt.content.type=text/plain unit=K"
	if diff := cmp.Diff([]string{want}, describe(s.Records)); err != nil || diff != "" {
		t.Error(err, diff)
	}
}

func TestAcknowledgementWaitsForKafka(t *testing.T) {
	s := startEndpoint(t, nil)
	c := s.login(version311, "d", "app", "")
	c.send(publishPacket(version311, 1, 1, "s/1", "a"))
	batch := listenertest.AwaitBatch(t, s.SourceRun)
	c.send(encode(typePingreq))
	c.expect("d0")
	s.Commit(batch)
	c.expect("40 0001")
}

func TestQoS2IsDeduplicatedUntilItsRelease(t *testing.T) {
	s := startEndpoint(t, nil)
	c := s.login(version311, "d", "app", "")
	s.during(func() {
		c.send(publishPacket(version311, 2, 1, "s/1", "a"), publishPacket(version311, 2, 1, "s/1", "a"))
		c.expect("50 0001", "50 0001")
		c.send(encodeAck(typePubrel, 1, codeSuccess), publishPacket(version311, 2, 1, "s/1", "b"))
		c.expect("70 0001", "50 0001")
	})
	if diff := cmp.Diff([]string{"a", "b"}, valuesOf(s.Records)); diff != "" {
		t.Error(diff)
	}
}

func TestRefusedConnections(t *testing.T) {
	s := startEndpoint(t, map[string]string{"max.connections": "1"})
	s.login(version5, "first", "app", "")
	for name, test := range map[string]struct {
		packet []byte
		want   string
	}{
		"unknown user":    {connectPacket(version5, "d", "unknown", 0, ""), "20 008600"},
		"unknown user 3":  {connectPacket(version311, "d", "unknown", 0, ""), "20 0004"},
		"no topic":        {connectPacket(version5, "d", "guest", 0, ""), "20 008700"},
		"forbidden will":  {connectPacket(version311, "d", "app", 0, "s/private"), "20 0005"},
		"unmapped will":   {connectPacket(version5, "d", "app", 0, "x"), "20 009000"},
		"long client ID":  {connectPacket(version311, strings.Repeat("d", 257), "app", 0, ""), "20 0002"},
		"too many":        {connectPacket(version5, "d", "app", 0, ""), "20 009700"},
		"MQTT 3.1":        {encode(typeConnect, []byte(str("MQIsdp")+"\x03")...), "20 0001"},
		"large CONNECT":   {[]byte{typeConnect, 0xff, 0xff, 0x7f}, "EOF"},
		"PUBLISH at once": {publishPacket(version311, 0, 0, "s/1", "a"), "EOF"},
	} {
		t.Run(name, func(t *testing.T) {
			c := s.dial(test.packet)
			c.t = t
			c.expect(test.want, "EOF")
		})
	}
}

func TestRefusedPackets(t *testing.T) {
	subscribe := func(first, version byte, options string) []byte {
		return encode(first, []byte("\x00\x02"+noProperties(version)+str("a")+options+str("b")+options)...)
	}
	for name, test := range map[string]struct {
		version byte
		packet  []byte
		want    []string
	}{
		"forbidden":       {version5, publishPacket(version5, 1, 2, "s/private", ""), []string{"40 000287"}},
		"unmapped":        {version5, publishPacket(version5, 1, 2, "x", ""), []string{"40 000290"}},
		"forbidden QoS 0": {version5, publishPacket(version5, 0, 0, "s/private", ""), []string{"e0 8700", "EOF"}},
		"forbidden 3":     {version311, publishPacket(version311, 1, 2, "s/private", ""), []string{"EOF"}},
		"wildcard":        {version5, publishPacket(version5, 1, 2, "s/#", ""), []string{"e0 9000", "EOF"}},
		"QoS 2":           {version5, publishPacket(version5, 2, 2, "s/1", ""), []string{"e0 9b00", "EOF"}},
		"too large":       {version5, []byte{typePublish, 0xff, 0xff, 0x7f}, []string{"e0 9500", "EOF"}},
		"second CONNECT":  {version5, connectPacket(version5, "d", "app", 0, ""), []string{"e0 8200", "EOF"}},
		"SUBSCRIBE":       {version5, subscribe(typeSubscribe, version5, "\x00"), []string{"90 0002008383"}},
		"SUBSCRIBE 3":     {version311, subscribe(typeSubscribe, version311, "\x00"), []string{"90 00028080"}},
		"UNSUBSCRIBE":     {version5, subscribe(typeUnsubscribe, version5, ""), []string{"b0 0002001111"}},
		"UNSUBSCRIBE 3":   {version311, subscribe(typeUnsubscribe, version311, ""), []string{"b0 0002"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := startEndpoint(t, nil)
			c := s.login(test.version, "d", "app", "")
			s.during(func() {
				c.send(test.packet)
				c.expect(test.want...)
			})
			if len(s.Records) > 0 {
				t.Errorf("wrote %v", describe(s.Records))
			}
			// A malformed packet is no message.
			isMessage := strings.HasPrefix(name, "forbidden") || name == "unmapped" || name == "too large"
			if n := s.SkipCount(connect.SkipRefused); (n == 1) != isMessage {
				t.Errorf("%d messages count as refused", n)
			}
		})
	}
}

func TestEarlierMessagesAreAcknowledgedBeforeRefusal(t *testing.T) {
	plugin := endpointPlugin()
	plugin.NewSource = func(config *connect.Config) (connect.Source, error) {
		source := must.Get(newEndpoint(config))(t)
		source.(*endpoint).closeTimeout = must.Timeout // The commit can take long on a busy machine.
		return source, nil
	}
	s := startPlugin(t, plugin, nil)
	c := s.login(version311, "d", "app", "")
	s.during(func() {
		c.send(publishPacket(version311, 1, 1, "s/1", "a"), publishPacket(version311, 1, 2, "unmapped", "b"))
		c.expect("40 0001", "EOF")
	})
	if !strings.Contains(s.Activity(), `"unmapped" matches no filter`) {
		t.Errorf("the activity does not explain the refusal: %s", s.Activity())
	}
}

func TestWillIsPublishedOnlyAfterFailure(t *testing.T) {
	s := startEndpoint(t, nil)
	polite := s.login(version311, "polite", "app", "s/polite")
	polite.send(encode(typeDisconnect))
	polite.expect("EOF")
	s.login(version311, "crashed", "app", "s/crashed").Close()
	s.expect("gone")
	s.login(version5, "asked", "app", "s/asked").send(encode(typeDisconnect, 4))
	s.expect("gone")
	want := "data s/crashed gone mqtt.client.id=crashed mqtt.principal=User:app mqtt.qos=0 mqtt.will=true"
	if got := describe(s.Records); got[0] != want {
		t.Errorf("got %q", got)
	}
}

func TestSilentDeviceIsDisconnected(t *testing.T) {
	t.Parallel()
	s := startEndpoint(t, nil)
	c := s.dial(connectPacket(version5, "d", "app", 1, "s/will"))
	c.receive()
	c.expect("e0 8d00", "EOF")
	s.expect("gone")
}

func TestClientIDIsTakenOverOnlyBySameUser(t *testing.T) {
	s := startEndpoint(t, nil)
	first := s.login(version5, "d", "app", "s/will")
	outsider := s.login(version5, "d", "other", "")
	outsider.send(encode(typePingreq))
	outsider.expect("d0")
	first.send(encode(typePingreq))
	first.expect("d0")
	s.login(version5, "d", "app", "").send(publishPacket(version5, 0, 0, "s/1", "back"))
	first.expect("e0 8e00", "EOF")
	s.expect("gone", "back")
}

func TestDeviceThatDoesNotReadStopsOnlyItself(t *testing.T) {
	s := startEndpoint(t, nil)
	deaf := s.login(version311, "deaf", "app", "")
	deaf.Conn.(*net.TCPConn).SetReadBuffer(1)
	// Long responses fill the socket's buffers quickly. The writes stall when the server stops reading.
	flood := slices.Repeat(slices.Concat(publishPacket(version311, 1, 1, "s/1", ""),
		encode(typeSubscribe, []byte("\x00\x01"+strings.Repeat("\x00\x00\x00", maxFilters))...)), 100)
	s.during(func() {
		for err := error(nil); err == nil; _, err = deaf.Write(flood) {
			deaf.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		}
		c := s.login(version311, "healthy", "app", "")
		c.send(publishPacket(version311, 1, 1, "s/1", "a"))
		c.expect("40 0001")
	})
}

func TestOneUserCannotHoldAllConnections(t *testing.T) {
	s := startEndpoint(t, map[string]string{"max.connections": "2"})
	oldest := s.login(version5, "a", "app", "")
	s.login(version5, "b", "app", "")
	s.login(version5, "a", "other", "")
	oldest.expect("EOF")
	if got := s.Monitor.Gauge("rejections_total"); got != 1 {
		t.Errorf("%v displaced connections were counted", got)
	}
	// Both users have their share now.
	for _, user := range []string{"app", "other"} {
		s.dial(connectPacket(version5, "c", user, 0, "")).expect("20 009700", "EOF")
	}
}

func TestOversizedMessageIsRefusedToItsDevice(t *testing.T) {
	s := startEndpoint(t, nil)
	for version, want := range map[byte]string{version5: "40 000183", version311: "40 0001"} {
		c := s.login(version, "d", "app", "")
		c.send(publishPacket(version, 1, 1, "s/1", "large"))
		batch := listenertest.AwaitBatch(t, s.SourceRun)
		if batch.Refuse == nil {
			t.Fatal("the worker cannot refuse the record")
		}
		batch.Refuse(0, io.ErrShortBuffer)
		batch.Committed(nil)
		c.expect(want)
	}
}
