package lifecycle

import (
	"context"
	"slices"
)

// SetDynamicListeners sets the endpoints that the broker advertises in addition to Options.Listeners. If they have
// changed, Run amends the broker's registration. SetDynamicListeners does not block.
//
// Differs from Kafka: a listener that is added dynamically is advertised to clients without a restart. Kafka opens
// the port, but a running broker keeps the endpoints with which it has registered.
func (l *Lifecycle) SetDynamicListeners(listeners []Listener) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(listeners, l.dynamicListeners) {
		l.dynamicListeners = listeners
		l.listenersChanged = true
		l.TriggerHeartbeat()
	}
}

// amendRegistration registers the same incarnation again if its listeners have changed. The controllers of Moldau and
// of Apache Kafka then keep the broker's epoch, its fencing state and its partitions.
//
// Call it only directly after a successful heartbeat. A broker that was unregistered or replaced would otherwise
// create a new registration. After a failure, the next call tries again.
func (l *Lifecycle) amendRegistration(ctx context.Context) {
	l.mu.Lock()
	needed := l.listenersChanged && !l.shuttingDown
	l.listenersChanged = false
	l.mu.Unlock()
	if !needed {
		return
	}
	// No heartbeat is sent in the meantime, so give up well before the session expires.
	attempt, cancel := context.WithTimeout(ctx, l.o.SessionTimeout/2)
	defer cancel()
	if _, err := l.o.Controller.RegisterBroker(attempt, l.registrationRequest()); err != nil {
		l.mu.Lock()
		l.listenersChanged = true
		l.mu.Unlock()
		if ctx.Err() == nil {
			l.o.Logger.Warn("Advertising the changed listeners failed, trying again", "err", err)
		}
		return
	}
	// The registration has reset what the controller learns from heartbeats, such as the cordoned directories.
	l.TriggerHeartbeat()
}
