package config

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// setListeners computes the node's listeners and advertised listeners. It leaves b.Listeners nil if they cannot be
// parsed.
func (b *Broker) setListeners(v values) []error {
	listeners, advertised := v.list("listeners"), v.list("advertised.listeners")
	protocols, err := parseProtocolMap(v.text("listener.security.protocol.map"))
	if err != nil {
		return []error{withKey(err, "listener.security.protocol.map")}
	}
	if _, set := b.raw["listener.security.protocol.map"]; !set {
		addControllerProtocols(protocols, b.ControllerListenerNames, listeners)
	}
	b.ListenerProtocols = protocols
	if b.Listeners, err = ParseListeners(listeners, protocols, true); err != nil {
		return []error{withKey(err, "listeners")}
	}
	var errs []error
	b.AdvertisedListeners = b.brokerListeners(b.Listeners)
	var advertisedAll []Listener
	if advertised != nil {
		if advertisedAll, err = ParseListeners(advertised, protocols, false); err != nil {
			errs = append(errs, withKey(err, "advertised.listeners"))
		}
		b.AdvertisedListeners = b.brokerListeners(advertisedAll)
	}
	b.AdvertisedControllerListeners = b.controllerListeners(advertisedAll)
	if err := b.setInterBroker(v); err != nil {
		errs = append(errs, err)
	}
	return errs
}

// withKey records in err, if it is an *Error, the key that caused it.
func withKey(err error, key string) error {
	if e := (*Error)(nil); errors.As(err, &e) {
		e.Keys = []string{key}
	}
	return err
}

// addControllerProtocols maps the controller listeners to PLAINTEXT. It does nothing if any listener uses TLS or SASL,
// because the operator must then choose the protocol explicitly.
func addControllerProtocols(protocols map[string]SecurityProtocol, controllers, listeners []string) {
	secured := func(name string) bool {
		p, ok := ParseSecurityProtocol(name)
		return ok && p != Plaintext
	}
	if slices.ContainsFunc(controllers, secured) ||
		slices.ContainsFunc(listeners, func(l string) bool {
			name, _, _ := strings.Cut(l, ":")
			return secured(name)
		}) {
		return
	}
	for _, name := range controllers {
		protocols[strings.ToUpper(name)] = Plaintext
	}
}

// IsControllerListener reports whether controller.listener.names contains the given name.
func (b *Broker) IsControllerListener(name string) bool {
	return slices.ContainsFunc(b.ControllerListenerNames, func(c string) bool { return strings.EqualFold(c, name) })
}

func (b *Broker) brokerListeners(all []Listener) []Listener {
	var out []Listener
	for _, l := range all {
		if !b.IsControllerListener(l.Name) {
			out = append(out, l)
		}
	}
	return out
}

// controllerListeners returns one advertised endpoint for each controller listener. It uses the entry in
// advertised.listeners if there is one, and otherwise the listener itself. If the first controller listener binds all
// interfaces, its address comes from controller.quorum.voters.
func (b *Broker) controllerListeners(advertised []Listener) []Listener {
	var out []Listener
	for i, name := range b.ControllerListenerNames {
		named := func(l Listener) bool { return strings.EqualFold(l.Name, name) }
		if j := slices.IndexFunc(advertised, named); j >= 0 {
			out = append(out, advertised[j])
			continue
		}
		j := slices.IndexFunc(b.Listeners, named)
		if j < 0 {
			continue
		}
		l := b.Listeners[j]
		if l.isWildcard() {
			l.Host = ""
			self := slices.IndexFunc(b.Voters, func(voter Voter) bool { return voter.ID == b.NodeID })
			if i == 0 && self >= 0 {
				l.Host, l.Port = b.Voters[self].Host, b.Voters[self].Port
			}
		}
		out = append(out, l)
	}
	return out
}

// isWildcard reports whether the listener binds all interfaces.
func (l Listener) isWildcard() bool { return isWildcard(l.Host) }

// isWildcard reports whether host is empty or an unspecified address such as 0.0.0.0, which clients cannot connect to.
func isWildcard(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.IsUnspecified()
}

func (b *Broker) setInterBroker(v values) error {
	name, _ := v["inter.broker.listener.name"].(string)
	if name == "" {
		b.InterBrokerListener = v.text("security.inter.broker.protocol")
		return nil
	}
	if _, set := b.raw["security.inter.broker.protocol"]; set {
		return &Error{
			Reason: "Only one of inter.broker.listener.name and security.inter.broker.protocol should be set.",
			Keys:   []string{"inter.broker.listener.name", "security.inter.broker.protocol"},
			Hint:   "Remove the latter.",
		}
	}
	b.InterBrokerListener = strings.ToUpper(name)
	if _, ok := b.ListenerProtocols[b.InterBrokerListener]; !ok {
		return &Error{
			Reason: fmt.Sprintf(
				"Listener with name %s defined in inter.broker.listener.name not found in "+
					"listener.security.protocol.map.", b.InterBrokerListener),
			Keys: []string{"inter.broker.listener.name"}, Hint: "Set it to the name of one of the listeners.",
		}
	}
	return nil
}
