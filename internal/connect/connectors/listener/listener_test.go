package listener

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/connectors/listener/listenertest"
)

// echo admits a client when it sends its first byte, and then repeats what it sends.
type echo struct{ *Server }

func (e echo) Open(ctx context.Context, task *connect.SourceTask) error {
	return e.ServeTCP(ctx, task, func(conn *Conn) {
		if _, err := io.ReadFull(conn, []byte{0}); err == nil && conn.Admit("") == nil {
			conn.Write([]byte{0})
			io.Copy(conn, conn)
		}
	})
}

const testGrace = 500 * time.Millisecond

func echoPlugin() connect.Plugin {
	return connect.Plugin{Settings: Settings(0, 2), NewSource: func(config *connect.Config) (connect.Source, error) {
		server, err := New(config, "echo")
		server.grace = testGrace
		return echo{server}, err
	}}
}

func responds(conn net.Conn) bool {
	conn.Write([]byte{0})
	_, err := conn.Read([]byte{0})
	return err == nil
}

func TestSecondTaskOnMachineIsStandby(t *testing.T) {
	first, address := listenertest.Start(t, echoPlugin(), nil)
	_, port, _ := net.SplitHostPort(address)
	config := map[string]string{"listen.port": port}
	if err := connecttest.NewSourceRun(t, echoPlugin(), config, connecttest.WithDryRun()).Open(); err == nil {
		t.Error("a dry run waits for the port")
	}
	second := connecttest.StartSource(t, echoPlugin(), config)
	if second.Alert("port_in_use") == "" {
		t.Errorf("there is no alert, and the activity is %q", second.Activity())
	}
	first.Crash()
	must.Eventually(t, "the standby", func() bool { return strings.HasPrefix(second.Activity(), "Listening") })
	if !responds(listenertest.Dial(t, "tcp", address)) || second.Alert("port_in_use") != "" {
		t.Error("the standby has not taken over")
	}
}

func TestConnectionsAreLimited(t *testing.T) {
	run, address := listenertest.Start(t, echoPlugin(), nil)
	first := listenertest.Dial(t, "tcp", address)
	if !responds(first) || !responds(listenertest.Dial(t, "tcp", address)) {
		t.Fatal("a client below the limit was refused")
	}
	if responds(listenertest.Dial(t, "tcp", address)) {
		t.Fatal("a client above the limit was admitted")
	}
	first.Close()
	must.Eventually(t, "the release", func() bool { return run.Gauge("connections") == 1 })
	if !responds(listenertest.Dial(t, "tcp", address)) {
		t.Fatal("a closed connection still counts")
	}
}

func TestSilentConnectionsDisplaceOnlyEachOther(t *testing.T) {
	_, address := listenertest.Start(t, echoPlugin(), nil)
	admitted := listenertest.Dial(t, "tcp", address)
	responds(admitted)
	start := time.Now()
	oldest := listenertest.Dial(t, "tcp", address)
	for range maxPending {
		listenertest.Dial(t, "tcp", address)
	}
	if !responds(listenertest.Dial(t, "tcp", address)) || !responds(admitted) {
		t.Error("silent connections have locked out a client")
	}
	if _, err := oldest.Read([]byte{0}); err != io.EOF { //nolint:errorlint // Read does not wrap io.EOF.
		t.Errorf("the oldest silent connection: %v, want EOF", err)
	}
	if waited := time.Since(start); waited < testGrace {
		t.Errorf("a connection was displaced after only %v", waited)
	}
}
