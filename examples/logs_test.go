package examples

import (
	"encoding/json"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/examples/logs/events"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/connectors/elasticsearch"
	"moldau.dev/moldau/internal/connect/connectors/files"
	"moldau.dev/moldau/internal/connect/connectors/listener/listenertest"
	"moldau.dev/moldau/internal/connect/connectors/otlp"
	"moldau.dev/moldau/internal/connect/connectors/syslog"
)

// load returns the plug-in of a connector's file, and its settings without those of the worker.
func load(t *testing.T, file string) (connect.Plugin, map[string]string) {
	t.Helper()
	var connector struct{ Config map[string]string }
	text, err := os.ReadFile(filepath.Join("logs", file))
	if err == nil {
		err = json.Unmarshal(text, &connector)
	}
	plugins := slices.Concat(files.Plugins(), syslog.Plugins(), otlp.Plugins(), elasticsearch.Plugins())
	class := connector.Config["connector.class"]
	i := slices.IndexFunc(plugins, func(p connect.Plugin) bool { return p.Class == class })
	if err != nil || i < 0 {
		t.Fatalf("%s does not name a connector: %v", file, err)
	}
	maps.DeleteFunc(connector.Config, func(key, _ string) bool {
		return connect.Lookup(catalog.CommonSettings(catalog.Sink), key) != nil || strings.HasPrefix(key, "transforms.")
	})
	return plugins[i], connector.Config
}

// listen starts the source of a file on a free port.
func listen(t *testing.T, file string) (_ *connecttest.SourceRun, addr string) {
	t.Helper()
	addr = testport.Address(t)
	plugin, config := load(t, file)
	_, config["listen.port"], _ = net.SplitHostPort(addr)
	return connecttest.StartSource(t, listenertest.NonBlocking(plugin), config), addr
}

func TestEachSourceReceivesItsEvent(t *testing.T) {
	dir := t.TempDir()
	plugin, config := load(t, "files.json")
	config["files"], config["multiline.timeout.ms"] = filepath.Join(dir, filepath.Base(config["files"])), "100"
	fileSource := connecttest.StartSource(t, plugin, config)
	syslogSource, syslogAddr := listen(t, "syslog.json")
	otlpSource, otlpAddr := listen(t, "otlp.json")

	// The OTLP source sometimes responds only after a later batch is committed, so keep polling until Run returns.
	var err error
	listenertest.CommitDuring(t, otlpSource, func() { err = events.Run(t.Context(), dir, syslogAddr, otlpAddr) })
	if err != nil {
		t.Fatal(err)
	}
	fileSource.Next(1)
	syslogSource.Next(1)
	for want, source := range map[string]*connecttest.SourceRun{
		"payment failed\n  at Checkout.pay": fileSource, `"hostname":"web-1"`: syslogSource,
		`"body":"payment retried"`: otlpSource,
	} {
		if got := connecttest.Text(source.Records[0].Value.Value); !strings.Contains(got, want) {
			t.Errorf("the record is %s, want it to contain %s", got, want)
		}
	}
}

func TestSinkIsValid(t *testing.T) {
	plugin, config := load(t, "opensearch.json")
	connecttest.StartSink(t, plugin, config)
}
