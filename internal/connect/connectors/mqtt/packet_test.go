package mqtt

import (
	"bufio"
	"bytes"
	"errors"
	"testing"

	"github.com/eclipse/paho.golang/packets"
)

func TestFilters(t *testing.T) {
	for _, test := range []struct {
		filter, topic string
		want          bool
	}{
		{"a/b", "a/b", true},
		{"a/b", "a", false},
		{"a", "a/b", false},
		{"a/+", "a/", true},
		{"a/+", "a", false},
		{"a/+", "a/b/c", false},
		{"+/+", "/a", true},
		{"a/#", "a", true},
		{"a/#", "a/b/c", true},
		{"a/+/#", "a", false},
		{"#", "$SYS/a", false},
		{"+/a", "$SYS/a", false},
		{"$SYS/#", "$SYS/a", true},
	} {
		if err := checkFilter(test.filter); err != nil || matches(test.filter, test.topic) != test.want {
			t.Errorf("%+v fails: %v", test, err)
		}
	}
	for _, filter := range []string{"", "a+", "a/#/b", "a/b#"} {
		if checkFilter(filter) == nil {
			t.Errorf("the filter %q was accepted", filter)
		}
	}
}

// FuzzPacket checks that each decoder fails only with a refusal, and that Paho can read the responses.
func FuzzPacket(f *testing.F) {
	for _, version := range []byte{version311, version5} {
		isModern := version == version5
		f.Add(connectPacket(version, "id", "app", 60, "status"), isModern)
		f.Add(publishPacket(version, 1, 7, "a/b", "payload"), isModern)
		f.Add(encode(typeSubscribe, []byte("\x00\x01"+noProperties(version)+str("a/#")+"\x01")...), isModern)
	}
	f.Add(encode(typePublish, []byte(str("a")+"\x0b\x26"+str("k")+str("v")+"\x09"+str("c"))...), true)
	f.Fuzz(func(t *testing.T, packet []byte, isModern bool) {
		reader, version := bufio.NewReader(bytes.NewReader(packet)), byte(version311)
		if isModern {
			version = version5
		}
		first, size, err := readHeader(reader)
		if err != nil || size > reader.Buffered() {
			return
		}
		body, _ := reader.Peek(size)
		switch first {
		case typeConnect:
			_, err = decodeConnect(body)
		case typeSubscribe, typeUnsubscribe:
			var response []byte
			if response, err = refuseSubscription(first, body, version); err == nil && isModern {
				_, err = packets.ReadPacket(bytes.NewReader(response))
			}
		default:
			var m message
			if m, err = decodePublish(first, body, version); err == nil &&
				(!isTopicName(m.topic) || !bytes.HasSuffix(body, m.payload) || (m.qos == 0) != (m.id == 0)) {
				t.Errorf("decoded %+v", m)
			}
		}
		if _, ok := errors.AsType[refusal](err); err != nil && !ok {
			t.Error(err)
		}
	})
}
