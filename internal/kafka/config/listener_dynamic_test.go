package config

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

const (
	fixedListeners = "IN://box:9092,CONTROLLER://box:9093"
	fixedProtocols = "IN:PLAINTEXT,CONTROLLER:PLAINTEXT"
)

func loadListeners(t *testing.T, overrides ...string) *Static {
	t.Helper()
	static, _, err := Load(Sources{Hostname: host, Overrides: append([]string{
		"listeners=" + fixedListeners, "listener.security.protocol.map=" + fixedProtocols,
		"inter.broker.listener.name=IN",
	}, overrides...)})
	if err != nil {
		t.Fatal(err)
	}
	return static
}

func addedListener() map[string]string {
	return map[string]string{
		"listeners":                                 fixedListeners + ",OUT://:9094",
		"listener.security.protocol.map":            fixedProtocols + ",OUT:SASL_SSL,NEW:SSL",
		"listener.name.out.sasl.enabled.mechanisms": "PLAIN",
	}
}

func TestListenerChangesAreValidated(t *testing.T) {
	static := loadListeners(t)
	for _, c := range []struct{ key, value, want string }{
		{"listeners", fixedListeners, "OK"},
		{"listeners", fixedListeners + ",NEW://:9094", "OK"},
		{"listeners", "IN://localhost:0,CONTROLLER://localhost:0,OUT://:9094", "OK"},
		{"listeners", "CONTROLLER://box:9093,OUT://:9094", "inter.broker.listener.name must be a listener"},
		{"listeners", "IN://box:9092,OUT://:9094", "controller.listener.names must only contain"},
		{"listeners", "IN://box:9099,CONTROLLER://box:9093", "address of existing listener IN"},
		{"listeners", fixedListeners + ",OUT://:9095", "address of existing listener OUT"},
		{"listener.security.protocol.map", fixedProtocols + ",OUT:SSL", "Security protocol cannot be updated"},
		{"listener.name.out.sasl.enabled.mechanisms", "GSSAPI", "cannot be updated dynamically for existing"},
		{"listener.name.out.moldau.ssl.key.file", "key", "cannot be updated dynamically for existing"},
		{"listener.name.out.max.connections", "5", "OK"},
		{"listener.name.new.moldau.ssl.key.file", "key", "OK"},
		{"listener.name.in.moldau.ssl.key.file", "key", "only read at startup"},
		{dynamicAdvertisedKey, "OUT://public:443", "OK"},
		{dynamicAdvertisedKey, "OUT://0.0.0.0:443", "wildcard"},
		{dynamicAdvertisedKey, "NEW://public:443", "listeners does not"},
		{dynamicAdvertisedKey, "IN://public:443", "cannot change the address of IN"},
	} {
		next := addedListener()
		next[c.key] = c.value
		got := formatResult(ValidateBroker(static, nil, addedListener(), true, next))
		if !strings.Contains(got, c.want) {
			t.Errorf("%s=%s: got %s, want %q", c.key, c.value, got, c.want)
		}
	}
}

func TestNewListenerWithMisspelledClientAuthIsRejected(t *testing.T) {
	for name, want := range map[string]string{
		"listener.name.out.ssl.client.auth": "OK",
		"listener.name.OUT.ssl.client.auth": "would protect nothing",
		"listener.name.out.ssl.client.auht": "would protect nothing",
	} {
		next := addedListener()
		next[name] = "required"
		// The setting comes with the listener, or in an earlier request.
		for _, before := range []map[string]string{nil, {name: "required"}} {
			got := formatResult(ValidateBroker(loadListeners(t), nil, before, true, next))
			if !strings.Contains(got, want) {
				t.Errorf("%s after %v: got %s, want %q", name, before, got, want)
			}
		}
	}
}

func TestAdvertisedListenerOfTheFileCannotBeRemoved(t *testing.T) {
	static := loadListeners(t, "listeners="+fixedListeners+",OUT://box:9094",
		"listener.security.protocol.map="+fixedProtocols+",OUT:PLAINTEXT")
	got := formatResult(ValidateBroker(static, nil, nil, true, map[string]string{"listeners": fixedListeners}))
	if !strings.Contains(got, "must be a subset of listeners") {
		t.Error(got)
	}
}

func TestAddedListenerIsAdvertised(t *testing.T) {
	for _, c := range []struct{ static, dynamic, want string }{
		{"broker.rack=a", "", "[IN://box:9092 OUT://box:9094]"},
		{"broker.rack=a", "OUT://public:443", "[IN://box:9092 OUT://public:443]"},
		{"advertised.listeners=IN://in:1", "", "[IN://in:1]"},
		{"advertised.listeners=IN://in:1", "OUT://public:443", "[IN://in:1 OUT://public:443]"},
	} {
		dynamic := addedListener()
		if c.dynamic != "" {
			dynamic[dynamicAdvertisedKey] = c.dynamic
		}
		b := ResolveBroker(loadListeners(t, c.static), nil, dynamic)
		if got := fmt.Sprint(b.AdvertisedListeners); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestOutdatedDynamicListenersDoNotAffectOtherSettings(t *testing.T) {
	// The operator has moved the brokers to a new listener in the file.
	static := loadListeners(t, "listeners=SECURE://box:9095,CONTROLLER://box:9096", "inter.broker.listener.name=SECURE",
		"listener.security.protocol.map=SECURE:SSL,CONTROLLER:SSL")
	stored := map[string]string{"listeners": fixedListeners + ",SECURE://box:1", "num.replica.fetchers": "2"}
	b := ResolveBroker(static, nil, stored)
	if got := fmt.Sprint(b.Listeners); got != "[SECURE://box:9095 CONTROLLER://box:9096]" ||
		len(b.ListenerErrors) != 1 || b.NumReplicaFetchers != 2 {
		t.Errorf("listeners %s, errors %v, %d fetchers", got, b.ListenerErrors, b.NumReplicaFetchers)
	}
	next := maps.Clone(stored)
	next["log.retention.ms"] = "1000"
	if err := ValidateBroker(static, nil, stored, true, next); err != nil {
		t.Error(err)
	}
}

func TestMapSettingsMayEndWithCommas(t *testing.T) {
	b := loadListeners(t, "listener.security.protocol.map="+fixedProtocols+", ,",
		"max.connections.per.ip.overrides=127.0.0.1:5,").Broker
	if len(b.ListenerProtocols) != 2 || b.MaxConnectionsPerIPOverrides["127.0.0.1"] != 5 {
		t.Errorf("protocols %v, overrides %v", b.ListenerProtocols, b.MaxConnectionsPerIPOverrides)
	}
}
