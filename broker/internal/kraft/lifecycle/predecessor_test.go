package lifecycle

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
)

// remoteController registers brokers as if they ran in another process than the controller.
type remoteController struct{ *channel.Local }

func (c remoteController) RegisterBroker(
	ctx context.Context, req *kmsg.BrokerRegistrationRequest,
) (*kmsg.BrokerRegistrationResponse, error) {
	return c.RegisterRemoteBroker(ctx, req)
}

func TestCopiedDiskOrConfigCannotEndAnotherBrokersSession(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(*Options)
		registers bool
	}{
		"a restart":                   {func(*Options) {}, true},
		"a copy of the disk":          {func(o *Options) { o.Listeners[0].Host = "other" }, false},
		"a copy of the configuration": {func(o *Options) { o.LogDirs[0] = kafka.NewUUID() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				n := startNode(t, newFormattedFS(t))
				defer n.stop()
				first := New(options(n))
				first.SetDynamicListeners([]Listener{{Name: "ADDED", Host: "localhost", Port: 9194}})
				if err := errors.Join(first.Register(t.Context()), first.Unfence(t.Context())); err != nil {
					t.Fatal(err)
				}
				o := options(n)
				o.Controller = remoteController{n.controller.(*channel.Local)}
				o.RegistrationTimeout = 2 * retryBackoff.Min
				c.change(&o)
				err := New(o).Register(t.Context())
				if fenced := n.Image().Broker(1).Fenced; (err == nil) != c.registers || fenced != c.registers {
					t.Errorf("Register: %v; fenced: %v", err, fenced)
				}
			})
		})
	}
}
