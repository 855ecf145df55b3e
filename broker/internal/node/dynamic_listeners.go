package node

import (
	"context"
	"slices"
	"sync"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/network/listeners"
	"moldau.dev/moldau/internal/kafka/config"
)

// serveDynamicListeners starts to serve and advertise the listeners that follow the dynamic configuration. It
// returns after the first attempt to open them.
func (b *brokerServer) serveDynamicListeners(ctx context.Context, server *network.Server) {
	s := b.shared
	for _, l := range s.static.DynamicListeners(s.static.Broker.Listeners) {
		// The startup has loaded the static settings of this listener, which a dynamic value may have replaced.
		listenerSecurity{s}.Remove(l.Name)
	}
	attempted := make(chan struct{})
	signal := sync.OnceFunc(func() { close(attempted) })
	s.tasks.Go("dynamic listeners", func(ctx context.Context) error {
		s.dynamicListeners.Run(ctx, server, func(advertised []config.Listener) {
			b.lifecycle.SetDynamicListeners(s.registrationListeners(advertised))
			signal()
		})
		return nil
	})
	select {
	case <-attempted:
	case <-ctx.Done():
	}
}

// sockets returns the sockets of all open listeners.
func (s *sharedServer) sockets() listeners.Set {
	return slices.Concat(s.listeners, s.dynamicListeners.Sockets())
}

// checkListeners returns an error if the node cannot serve its listeners with the configuration next. It implements
// configs.Handlers.CheckListeners.
func (s *sharedServer) checkListeners(ctx context.Context, next *config.Broker, altered []string) error {
	if err := s.keyring.Check(next, altered); err != nil {
		return err
	}
	if err := s.gateway.CheckListeners(next); err != nil {
		return err
	}
	return s.dynamicListeners.Check(ctx, next)
}

// listenerSecurity implements listeners.Security with the node's keyring and logins.
type listenerSecurity struct{ server *sharedServer }

func (s listenerSecurity) Check(b *config.Broker, l config.Listener) error {
	if err := s.server.keyring.CheckListener(b, l); err != nil {
		return err
	}
	return s.server.logins.CheckListener(b, l)
}

func (s listenerSecurity) Add(b *config.Broker, l config.Listener) (network.TLS, error) {
	if err := s.server.keyring.AddListener(b, l); err != nil {
		return network.TLS{}, err
	}
	if err := s.server.logins.AddListener(b, l); err != nil {
		s.server.keyring.RemoveListener(l.Name)
		return network.TLS{}, err
	}
	s.server.metrics.RegisterListener(l.Name)
	return s.server.tlsOf(l), nil
}

func (s listenerSecurity) Remove(name string) {
	s.server.keyring.RemoveListener(name)
	s.server.logins.RemoveListener(name)
	s.server.gateway.CredentialsChanged()
}
