package mqtt

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"moldau.dev/moldau/connect"
)

// This file decodes and encodes the packets that a server for publishers needs, in MQTT 3.1.1 and 5. Paho's codecs
// cover one version each and are written for clients: they trust the lengths that the peer sends.

// These are the protocol levels in a CONNECT packet.
const version311, version5 = 4, 5

// These are the first bytes of packets. That of PUBLISH has flags in its low four bits.
const (
	typeConnect, typeConnack      = 0x10, 0x20
	typePublish, typePuback       = 0x30, 0x40
	typePubrec, typePubrel        = 0x50, 0x62
	typePubcomp                   = 0x70
	typeSubscribe, typeSuback     = 0x82, 0x90
	typeUnsubscribe, typeUnsuback = 0xa2, 0xb0
	typePingreq, typePingresp     = 0xc0, 0xd0
	typeDisconnect                = 0xe0
)

// These are reason codes of MQTT 5 (section 2.4).
const (
	codeSuccess          = 0x00
	codeNoSubscription   = 0x11
	codeUnspecified      = 0x80
	codeMalformed        = 0x81
	codeProtocolError    = 0x82
	codeNotImplemented   = 0x83
	codeBadVersion       = 0x84
	codeBadClientID      = 0x85
	codeBadLogin         = 0x86
	codeNotAuthorized    = 0x87
	codeUnavailable      = 0x88
	codeBadAuthMethod    = 0x8c
	codeKeepAliveTimeout = 0x8d
	codeTakenOver        = 0x8e
	codeBadTopic         = 0x90
	codeBadTopicAlias    = 0x94
	codeTooLarge         = 0x95
	codeQuotaExceeded    = 0x97
	codeBadQoS           = 0x9b
)

// These are identifiers of properties of MQTT 5 (section 2.2.2.2).
const (
	propPayloadFormat       = 0x01
	propMessageExpiry       = 0x02
	propContentType         = 0x03
	propResponseTopic       = 0x08
	propCorrelationData     = 0x09
	propSubscriptionID      = 0x0b
	propSessionExpiry       = 0x11
	propAssignedClientID    = 0x12
	propServerKeepAlive     = 0x13
	propAuthMethod          = 0x15
	propAuthData            = 0x16
	propRequestProblemInfo  = 0x17
	propWillDelay           = 0x18
	propRequestResponseInfo = 0x19
	propReasonString        = 0x1f
	propReceiveMaximum      = 0x21
	propTopicAliasMaximum   = 0x22
	propTopicAlias          = 0x23
	propMaximumQoS          = 0x24
	propUser                = 0x26
	propMaximumPacketSize   = 0x27
)

// maxProperties and maxFilters limit the properties and the topic filters of one packet.
const maxProperties, maxFilters = 128, 128

// refusal is the reason why the server refuses a connection or a message.
type refusal struct {
	code byte
	error
}

func refuse(code byte, format string, args ...any) error {
	return refusal{code, fmt.Errorf(format, args...)}
}

// readHeader returns the first byte of the next packet, and the size of its body.
func readHeader(r *bufio.Reader) (first byte, size int, err error) {
	if first, err = r.ReadByte(); err == nil {
		size, err = readVarint(r)
	}
	return first, size, err
}

func readVarint(r io.ByteReader) (value int, _ error) {
	for shift := 0; shift < 4*7; shift += 7 {
		b, err := r.ReadByte()
		value |= int(b&0x7f) << shift
		if err != nil || b < 0x80 {
			return value, err
		}
	}
	return 0, refuse(codeMalformed, "a length has more than four bytes")
}

// decoder reads the body of a packet. After an error, its methods return zero values.
type decoder struct {
	data    []byte
	version byte
	err     error
}

func (d *decoder) fail(code byte, format string, args ...any) {
	if d.err == nil {
		d.data, d.err = nil, refuse(code, format, args...)
	}
}

// end returns the first error, or an error if the body has more bytes.
func (d *decoder) end() error {
	if len(d.data) > 0 {
		d.fail(codeMalformed, "a packet is longer than its contents")
	}
	return d.err
}

func (d *decoder) take(size int) (taken []byte) {
	if size > len(d.data) {
		d.fail(codeMalformed, "a packet is shorter than its contents")
		return nil
	}
	taken, d.data = d.data[:size:size], d.data[size:]
	return taken
}

// number reads a big-endian integer of the given size.
func (d *decoder) number(size int) (value int) {
	for _, b := range d.take(size) {
		value = value<<8 | int(b)
	}
	return value
}

func (d *decoder) ReadByte() (byte, error) {
	b := byte(d.number(1))
	return b, d.err
}

func (d *decoder) varint() int {
	value, err := readVarint(d)
	if err != nil {
		d.fail(codeMalformed, "%w", err)
	}
	return value
}

func (d *decoder) binary() []byte { return d.take(d.number(2)) }

func (d *decoder) text() string {
	text := string(d.binary())
	if !utf8.ValidString(text) || strings.Contains(text, "\x00") {
		d.fail(codeMalformed, "a string is not valid UTF-8")
	}
	return text
}

func (d *decoder) packetID() uint16 {
	id := uint16(d.number(2))
	if id == 0 {
		d.fail(codeProtocolError, "a packet identifier is 0")
	}
	return id
}

// properties reads the properties of a packet, and returns those that describe a message as headers.
func (d *decoder) properties() (headers []connect.Header) {
	if d.version != version5 {
		return nil
	}
	list := decoder{data: d.take(d.varint())}
	for count := 0; len(list.data) > 0; count++ {
		if count == maxProperties {
			list.fail(codeQuotaExceeded, "a packet has more than %d properties", maxProperties)
		} else if header := list.property(); header.Schema != nil {
			headers = append(headers, header)
		}
	}
	if d.err == nil && list.err != nil {
		d.data, d.err = nil, list.err
	}
	return headers
}

// property returns the zero Header for a property that does not describe a message.
func (d *decoder) property() connect.Header {
	switch id := d.number(1); id {
	case propUser:
		// A device must not be able to forge the headers that the server adds.
		if key, value := d.text(), d.text(); !strings.HasPrefix(key, headerPrefix) {
			return connect.Header{Key: key, Data: connect.String(value)}
		}
	case propContentType:
		return connect.Header{Key: headerPrefix + "content.type", Data: connect.String(d.text())}
	case propResponseTopic:
		return connect.Header{Key: headerPrefix + "response.topic", Data: connect.String(d.text())}
	case propCorrelationData:
		return connect.Header{Key: headerPrefix + "correlation.data", Data: connect.Bytes(bytes.Clone(d.binary()))}
	case propPayloadFormat, propRequestProblemInfo, propRequestResponseInfo:
		d.take(1)
	case propReceiveMaximum, propTopicAliasMaximum:
		d.take(2)
	case propMessageExpiry, propSessionExpiry, propWillDelay, propMaximumPacketSize:
		d.take(4)
	case propSubscriptionID:
		d.varint()
	case propReasonString:
		d.text()
	case propAuthMethod, propAuthData:
		d.fail(codeBadAuthMethod, "enhanced authentication is not supported. Send a user name and a password")
	case propTopicAlias:
		d.fail(codeBadTopicAlias, "topic aliases are not supported")
	default:
		d.fail(codeMalformed, "the property 0x%02x is not valid in a packet from a client", id)
	}
	return connect.Header{}
}

// message is a PUBLISH packet or a will.
type message struct {
	topic   string
	payload []byte
	// properties holds the properties of MQTT 5.
	properties []connect.Header
	// id is 0 for QoS 0 and for a will.
	id                              uint16
	qos                             byte
	isRetained, isDuplicate, isWill bool
}

func (d *decoder) check(m *message) {
	switch {
	case m.qos > 2:
		d.fail(codeMalformed, "the QoS of a message is %d", m.qos)
	case m.qos == 2 && d.version == version5:
		d.fail(codeBadQoS, "QoS 2 is not supported in MQTT 5. Use QoS 1")
	case !isTopicName(m.topic):
		d.fail(codeBadTopic, "the topic %.100q is empty or has a wildcard", m.topic)
	}
}

// decodePublish returns a message that refers to the body.
func decodePublish(first byte, body []byte, version byte) (message, error) {
	d := decoder{data: body, version: version}
	m := message{isDuplicate: first&8 != 0, qos: first >> 1 & 3, isRetained: first&1 != 0, topic: d.text()}
	if m.qos > 0 {
		m.id = d.packetID()
	}
	m.properties = d.properties()
	m.payload = d.data
	d.check(&m)
	return m, d.err
}

// hello is a CONNECT packet.
type hello struct {
	version                  byte
	isClean                  bool
	keepAliveSeconds         int
	clientID, user, password string
	will                     *message
}

// decodeConnect returns a hello that does not refer to the body. If it fails, the version is that for the response.
func decodeConnect(body []byte) (hello, error) {
	const reserved, clean, will, willQoS, willRetain, password, user = 1, 2, 4, 3 << 3, 32, 64, 128
	d := decoder{data: body}
	name, version := d.text(), byte(d.number(1))
	if name != "MQTT" || version != version311 && version != version5 {
		return hello{version: version311}, refuse(codeBadVersion, "the client must use MQTT 3.1.1 or 5")
	}
	d.version = version
	flags := d.number(1)
	if flags&reserved != 0 || flags&will == 0 && flags&(willQoS|willRetain) != 0 {
		d.fail(codeMalformed, "the flags of CONNECT are not valid")
	}
	h := hello{version: version, isClean: flags&clean != 0, keepAliveSeconds: d.number(2)}
	d.properties()
	h.clientID = d.text()
	if flags&will != 0 {
		h.will = &message{
			isWill: true, qos: byte(flags & willQoS >> 3), isRetained: flags&willRetain != 0,
			properties: d.properties(), topic: d.text(), payload: bytes.Clone(d.binary()),
		}
		d.check(h.will)
	}
	if flags&user != 0 {
		h.user = d.text()
	}
	if flags&password != 0 {
		h.password = string(d.binary())
	}
	return h, d.end()
}

// refuseSubscription returns the response to a SUBSCRIBE or an UNSUBSCRIBE packet. No subscription is ever made.
func refuseSubscription(first byte, body []byte, version byte) ([]byte, error) {
	d := decoder{data: body, version: version}
	response := binary.BigEndian.AppendUint16(nil, d.packetID())
	d.properties()
	if version == version5 {
		response = append(response, 0) // The response has no properties.
	}
	for count := 0; d.err == nil && (count == 0 || len(d.data) > 0); count++ {
		d.text()
		switch {
		case count == maxFilters:
			d.fail(codeQuotaExceeded, "a packet has more than %d topic filters", maxFilters)
		case first == typeSubscribe && version == version5:
			d.take(1)
			response = append(response, codeNotImplemented)
		case first == typeSubscribe:
			d.take(1)
			response = append(response, codeUnspecified)
		case version == version5:
			response = append(response, codeNoSubscription)
		}
	}
	if first == typeSubscribe {
		return encode(typeSuback, response...), d.err
	}
	return encode(typeUnsuback, response...), d.err
}

// encode returns a packet. The variable-length integers of MQTT are those of package binary.
func encode(first byte, body ...byte) []byte {
	return append(binary.AppendUvarint([]byte{first}, uint64(len(body))), body...)
}

// encodeAck returns a packet such as PUBACK. Only MQTT 5 allows a code other than codeSuccess.
func encodeAck(first byte, id uint16, code byte) []byte {
	if code == codeSuccess {
		return []byte{first, 2, byte(id >> 8), byte(id)}
	}
	return []byte{first, 3, byte(id >> 8), byte(id), code}
}

// encodeConnack returns a CONNACK packet, which says that there is no stored session. It returns nil for a code that
// MQTT 3.1.1 cannot express.
func encodeConnack(version, code byte, properties []byte) []byte {
	if version == version5 {
		body := binary.AppendUvarint([]byte{0, code}, uint64(len(properties)))
		return encode(typeConnack, append(body, properties...)...)
	}
	oldCode, ok := map[byte]byte{
		codeSuccess: 0, codeBadVersion: 1, codeBadClientID: 2, codeUnavailable: 3, codeQuotaExceeded: 3,
		codeBadLogin: 4, codeNotAuthorized: 5, codeBadTopic: 5,
	}[code]
	if !ok {
		return nil
	}
	return encode(typeConnack, 0, oldCode)
}

// encodeDisconnect returns nil for MQTT 3.1.1, in which a server only closes the connection.
func encodeDisconnect(version, code byte) []byte {
	if version != version5 {
		return nil
	}
	return encode(typeDisconnect, code, 0)
}
