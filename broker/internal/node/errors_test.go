package node_test

import (
	"errors"
	"testing"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/nodehooks"
)

func TestStartAndFormatErrorsWrapSentinelErrors(t *testing.T) {
	t.Parallel()
	valid := nodehooks.With(broker.Config{Overrides: []string{
		"listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "controller.quorum.bootstrap.servers=localhost:0",
		"moldau.http.listener=", "log.dirs=/data",
	}}, nodehooks.Hooks{FS: memfs.New()})
	start := func(cfg broker.Config) error {
		_, err := broker.Start(t.Context(), cfg)
		return err
	}
	format := func(o broker.FormatOptions) error {
		_, err := broker.Format(t.Context(), valid, o)
		return err
	}
	check := func(name string, err, want error) {
		t.Helper()
		for _, sentinel := range []error{broker.ErrInvalidConfig, broker.ErrLogDirLocked, broker.ErrAlreadyFormatted} {
			if errors.Is(err, sentinel) != errors.Is(want, sentinel) {
				t.Errorf("%s: got %v, want an error that matches only %q", name, err, want)
			}
		}
	}
	check("invalid setting", start(broker.Config{Overrides: []string{"node.id=x"}}), broker.ErrInvalidConfig)
	check("conflicting options",
		format(broker.FormatOptions{Standalone: true, NoInitialControllers: true}), broker.ErrInvalidConfig)

	node, err := broker.Start(t.Context(), valid)
	if err != nil {
		t.Fatal(err)
	}
	check("second start", start(valid), broker.ErrLogDirLocked)
	check("format of a running node", format(broker.FormatOptions{Standalone: true}), broker.ErrLogDirLocked)
	if err := node.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	check("format of a stopped node", format(broker.FormatOptions{Standalone: true}), broker.ErrAlreadyFormatted)
}
