package httpgateway

import (
	"os"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
)

func TestAddedListenerDoesNotExposeLocalFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	check := func(host string, overrides ...string) error {
		static, _, err := config.Load(config.Sources{Overrides: overrides, Defaults: config.Defaults()})
		must.OK(t, err)
		g := New(Options{Static: static})
		g.startedLocalOnly.Store(g.isLocalOnly(Backend{Config: func() *config.Broker { return static.Broker }}))
		return g.CheckListeners(&config.Broker{Listeners: []config.Listener{{Name: "OUT", Host: host, Port: 9094}}})
	}
	must.OK(t, check("0.0.0.0"))
	must.OK(t, os.Mkdir(service.LocalFilesDir, 0o700))
	must.OK(t, check("0.0.0.0", "moldau.connect.allowed.paths="))
	must.OK(t, check("0.0.0.0", "moldau.connect.enable=false"))
	for host, isLocal := range map[string]bool{
		"localhost": true, "127.0.0.1": true, "::1": true, "": false, "0.0.0.0": false, "box": false,
	} {
		if err := check(host); (err == nil) != isLocal {
			t.Errorf("host %q: got %v", host, err)
		}
	}
}
