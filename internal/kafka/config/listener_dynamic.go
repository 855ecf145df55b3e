package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

// A listener is either fixed or dynamic. The fixed listeners are the controller listeners and the advertised listeners
// of the static configuration. They include the inter-broker listener and the listeners of the HTTP services. A node
// needs them before it has read any metadata, so no dynamic value can change them. All other listeners are dynamic:
// they follow the effective value of "listeners".

// dynamicAdvertisedKey holds the advertised addresses of the dynamic listeners. It is a separate key because Kafka
// rejects a dynamic advertised.listeners, and its tests check that.
const dynamicAdvertisedKey = "moldau.advertised.listeners"

// listenerSetKeys are the dynamic keys that determine which listeners a broker has and advertises.
var listenerSetKeys = []string{"listeners", "listener.security.protocol.map", dynamicAdvertisedKey}

// IsFixedListener reports whether the listener with the given upper-case name is a controller listener or is
// advertised in the static configuration. Such a listener cannot change while the node runs.
func (s *Static) IsFixedListener(name string) bool {
	return s.Broker.IsControllerListener(name) || slices.Contains(listenerNames(s.Broker.AdvertisedListeners), name)
}

// DynamicListeners returns the elements of a list that are not fixed listeners.
func (s *Static) DynamicListeners(all []Listener) []Listener {
	return slices.DeleteFunc(slices.Clone(all), func(l Listener) bool { return s.IsFixedListener(l.Name) })
}

// ListenerStartupSettings returns the settings with a listener's prefix that take effect only when the listener is
// opened, such as those for SASL. The result contains secrets and must not be logged.
func (b *Broker) ListenerStartupSettings(listener string) map[string]string {
	settings := map[string]string{}
	for name, value := range b.raw {
		base, ok := strings.CutPrefix(name, "listener.name."+strings.ToLower(listener)+".")
		if _, isDynamic := dynamicKey(base); ok && (!isDynamic || isSASLKey(name)) {
			settings[name] = value
		}
	}
	return settings
}

// resolveListeners sets the fixed listeners from the static configuration, and the dynamic listeners from b's values.
// It records the entries that it cannot use in b.ListenerErrors. Such entries were valid when they were stored, but
// the static configuration may have changed since then.
//
// Differs from Kafka: the controller listeners and the advertised listeners of server.properties always keep their
// static address and protocol, so an outdated dynamic value cannot cut a node off from its cluster. In Kafka, the
// dynamic value replaces the whole list.
func (b *Broker) resolveListeners(static *Static) {
	fixed := static.Broker
	b.InterBrokerListener = fixed.InterBrokerListener
	b.AdvertisedControllerListeners = slices.Clone(fixed.AdvertisedControllerListeners)
	b.AdvertisedListeners = slices.Clone(fixed.AdvertisedListeners)
	b.Listeners = slices.DeleteFunc(slices.Clone(fixed.Listeners), func(l Listener) bool {
		return !static.IsFixedListener(l.Name)
	})
	b.ListenerProtocols = maps.Clone(fixed.ListenerProtocols)
	if !b.IsBroker {
		return
	}
	protocols, err := parseProtocolMap(b.values.text("listener.security.protocol.map"))
	if err != nil {
		b.ListenerErrors = append(b.ListenerErrors, err)
		return
	}
	for name, protocol := range protocols {
		if !static.IsFixedListener(name) {
			b.ListenerProtocols[name] = protocol
		}
	}
	dynamic, advertised := b.usableListeners(static, "listeners"), b.usableListeners(static, dynamicAdvertisedKey)
	b.Listeners = append(b.Listeners, dynamic...)
	for _, l := range dynamic {
		if a, ok := findListener(advertised, l.Name); ok {
			b.AdvertisedListeners = append(b.AdvertisedListeners, a)
		} else if b.values.list("advertised.listeners") == nil {
			b.AdvertisedListeners = append(b.AdvertisedListeners, l)
		}
	}
}

// usableListeners returns the dynamic listeners in the value of a key, and records the errors of invalid entries.
func (b *Broker) usableListeners(static *Static, key string) (usable []Listener) {
	for _, entry := range b.values.list(key) {
		l, err := parseListener(entry, b.ListenerProtocols)
		if err != nil {
			b.ListenerErrors = append(b.ListenerErrors, fmt.Errorf("%s: %w", key, err))
		} else if _, repeated := findListener(usable, l.Name); !repeated && !static.IsFixedListener(l.Name) {
			usable = append(usable, l)
		}
	}
	return usable
}

func findListener(all []Listener, name string) (Listener, bool) {
	if i := slices.IndexFunc(all, func(l Listener) bool { return l.Name == name }); i >= 0 {
		return all[i], true
	}
	return Listener{}, false
}

// checkListenerChange checks that no fixed listener is removed, and that the listeners which remain do not change.
//
// Differs from Kafka: a listener that was added dynamically can be removed even while it is advertised, because the
// broker then stops advertising it. Kafka rejects the removal.
func checkListenerChange(static *Static, from, to *Broker) error {
	next, advertised := listenerNames(to.Listeners), listenerNames(static.Broker.AdvertisedListeners)
	if slices.ContainsFunc(advertised, func(name string) bool { return !slices.Contains(next, name) }) {
		return messageError("Advertised listeners '%s' must be a subset of listeners '%s'",
			javaString(advertised), javaString(next))
	}
	for _, l := range to.Listeners {
		if old, exists := findListener(from.Listeners, l.Name); exists {
			if err := checkRemainingListener(static, from, to, old, l); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkRemainingListener returns an error if a listener's protocol, address or startup settings change.
//
// Differs from Kafka: a dynamic change of an existing listener's address is rejected. Kafka accepts it, but keeps
// listening on the old address.
func checkRemainingListener(static *Static, from, to *Broker, old, next Listener) error {
	isFixed := static.IsFixedListener(old.Name)
	switch {
	case old.SecurityProtocol != next.SecurityProtocol:
		return messageError("Security protocol cannot be updated for existing listener %s", old.Name)
	case isFixed && next.Port == 0: // Port 0 stands for any port, which includes the current one.
	case old.Address() != next.Address():
		return messageError("The address of existing listener %s cannot be updated: keep %s, and create a new "+
			"listener for %s", old.Name, old, next.Address())
	case !isFixed && !maps.Equal(from.ListenerStartupSettings(old.Name), to.ListenerStartupSettings(old.Name)):
		return messageError("Configs cannot be updated dynamically for existing listener %s, "+
			"restart broker or create a new listener for update", old.Name)
	}
	return nil
}

// checkDynamicAdvertised checks that each entry of moldau.advertised.listeners is a usable address of a dynamic
// listener.
func checkDynamicAdvertised(static *Static, b *Broker) error {
	advertised, err := ParseListeners(b.values.list(dynamicAdvertisedKey), b.ListenerProtocols, false)
	if err != nil {
		return fmt.Errorf("%s: %w", dynamicAdvertisedKey, err)
	}
	for _, l := range advertised {
		switch _, exists := findListener(b.Listeners, l.Name); {
		case static.IsFixedListener(l.Name):
			return messageError("%s cannot change the address of %s: change advertised.listeners in "+
				"server.properties and restart the node", dynamicAdvertisedKey, l.Name)
		case !exists:
			return messageError("%s contains %s, but listeners does not: change both settings together",
				dynamicAdvertisedKey, l.Name)
		case l.isWildcard():
			return messageError("%s cannot use the wildcard address in %s: set the host by which clients reach this "+
				"broker", dynamicAdvertisedKey, l)
		}
	}
	return nil
}

// checkNewProtections rejects a misspelled ssl.client.auth that comes with a change of the listeners, or that is
// already stored when a TLS listener is added. The listener would otherwise accept clients without a certificate.
func checkNewProtections(from, to *Broker, before, next map[string]string) error {
	addsTLS := slices.ContainsFunc(to.Listeners, func(l Listener) bool {
		_, exists := findListener(from.Listeners, l.Name)
		return !exists && l.SecurityProtocol.TLS()
	})
	for _, name := range sorts.SortedKeys(next) {
		reason := uselessProtectionReason(to, name, next[name])
		if reason != "" && (addsTLS || before[name] != next[name]) {
			return messageError("%s would protect nothing, so correct or remove it: %s", name, reason)
		}
	}
	return nil
}

// isOfDynamicListener reports whether a key has the prefix of a listener that is not fixed, and may not exist yet. The
// prefix listener.name.http. belongs to the HTTP ports.
func (s *Static) isOfDynamicListener(name string) bool {
	rest, ok := strings.CutPrefix(name, "listener.name.")
	listener, _, _ := strings.Cut(strings.ToUpper(rest), ".")
	return ok && listener != "HTTP" && !s.IsFixedListener(listener)
}
