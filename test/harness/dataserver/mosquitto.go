package dataserver

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

// Mosquitto is an MQTT broker that accepts anonymous clients. It saves its sessions after every change, so they survive
// Kill.
type Mosquitto struct {
	*Process
	// Addr is the host and port of its first listener.
	Addr string
}

// StartMosquitto starts a broker. Each setting is a line of mosquitto.conf.
func StartMosquitto(t testing.TB, settings ...string) *Mosquitto {
	t.Helper()
	dir, m := Dir(t), &Mosquitto{Addr: FreeAddress(t)}
	host, port, _ := net.SplitHostPort(m.Addr)
	lines := append([]string{
		"listener " + port + " " + host, "allow_anonymous true", "max_queued_messages 0", "persistence true",
		"autosave_on_changes true", "autosave_interval 1",
	}, settings...)
	config := filepath.Join(dir, "mosquitto.conf")
	must.OK(t, os.WriteFile(config, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
	program := Program(t, "mosquitto/sbin/mosquitto")
	m.Process = Start(
		t,
		func() *exec.Cmd { return Command(dir, program, "-c", config) },
		func(ctx context.Context) error {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", m.Addr)
			if err != nil {
				return err
			}
			return conn.Close()
		},
	)
	return m
}
