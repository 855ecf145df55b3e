package config

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/kafka"
)

// SecurityProtocol is the security protocol of a listener. The constants match the wire protocol.
type SecurityProtocol int16

// These are the security protocols.
const (
	Plaintext     SecurityProtocol = 0
	SSL           SecurityProtocol = 1
	SASLPlaintext SecurityProtocol = 2
	SASLSSL       SecurityProtocol = 3
)

var securityProtocolNames = [...]string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

func (p SecurityProtocol) String() string { return securityProtocolNames[p] }

// TLS reports whether connections are encrypted.
func (p SecurityProtocol) TLS() bool { return p == SSL || p == SASLSSL }

// SASL reports whether clients authenticate with SASL.
func (p SecurityProtocol) SASL() bool { return p == SASLPlaintext || p == SASLSSL }

// ParseSecurityProtocol parses a protocol name, ignoring case.
func ParseSecurityProtocol(s string) (SecurityProtocol, bool) {
	i := slices.IndexFunc(securityProtocolNames[:], func(name string) bool { return strings.EqualFold(name, s) })
	return SecurityProtocol(max(i, 0)), i >= 0
}

// Listener is an endpoint that the node binds or advertises.
type Listener struct {
	// Name is the listener name in upper case.
	Name string
	// Host is empty if the listener binds all interfaces. An IPv6 address has no brackets.
	Host             string
	Port             int
	SecurityProtocol SecurityProtocol
	// Derived is true if Host is this machine's detected host name. That is the case if the listener binds all
	// interfaces and advertised.listeners is not set.
	Derived bool
}

// HostFor returns the host to advertise to a client that connected to the given local address.
//
// Differs from Kafka: if the advertised host is not configured, a client that connected over loopback receives
// "localhost". That address always works, whereas the client may be unable to resolve the host name.
func (l Listener) HostFor(local netip.Addr) string {
	if l.Derived && local.IsValid() && local.Unmap().IsLoopback() {
		return "localhost"
	}
	return l.Host
}

// Address returns host:port for net.Listen and net.Dial.
func (l Listener) Address() string { return kafka.HostPort(l.Host, l.Port) }

// String returns the listener in the format of the listeners key, NAME://host:port.
func (l Listener) String() string { return l.Name + "://" + l.Address() }

var listenerURI = regexp.MustCompile(`^(.*)://\[?([0-9a-zA-Z\-%._:]*)\]?:(-?[0-9]+)$`)

// ParseListeners parses the value of the setting "listeners" or "advertised.listeners". distinctPorts must be true for
// the former, and rejects listeners that share a port. protocols maps each upper-case listener name to its security
// protocol. Port 0 selects an ephemeral port.
func ParseListeners(list []string, protocols map[string]SecurityProtocol, distinctPorts bool) ([]Listener, error) {
	listeners := make([]Listener, 0, len(list))
	for _, entry := range list {
		l, err := parseListener(entry, protocols)
		if err == nil && slices.ContainsFunc(listeners, func(other Listener) bool { return other.Name == l.Name }) {
			err = messageError("Each listener must have a different name, listeners: %s", javaString(list))
		}
		if err != nil {
			return nil, listenersError(list, err)
		}
		listeners = append(listeners, l)
	}
	if distinctPorts {
		if err := checkPorts(listeners, list); err != nil {
			return nil, listenersError(list, err)
		}
	}
	return listeners, nil
}

func listenersError(list []string, err error) error {
	whole := &Error{Reason: fmt.Sprintf("Error creating broker listeners from '%s': %v", javaString(list), err)}
	if e := (*Error)(nil); errors.As(err, &e) {
		whole.Hint = e.Hint
	}
	return whole
}

const endpointForm = "Write NAME://host:port, for instance PLAINTEXT://localhost:9092."

func parseListener(entry string, protocols map[string]SecurityProtocol) (Listener, error) {
	m := listenerURI.FindStringSubmatch(entry)
	if m == nil {
		return Listener{}, &Error{Reason: "Unable to parse " + entry + " to a broker endpoint", Hint: endpointForm}
	}
	l := Listener{Name: strings.ToUpper(m[1]), Host: m[2]}
	port, err := strconv.ParseInt(m[3], 10, 32)
	if err != nil || port < 0 || port > 65535 {
		// Differs from Kafka: a listener port outside the valid range is rejected. Kafka accepts a negative port, and
		// fails to bind one that is too large.
		return Listener{}, &Error{
			Reason: "Unable to parse " + entry + " to a broker endpoint: the port must be between 0 and 65535",
			Hint:   endpointForm,
		}
	}
	l.Port = int(port)
	protocol, ok := protocols[l.Name]
	if !ok {
		return Listener{}, &Error{
			Reason: "No security protocol defined for listener " + l.Name,
			Hint:   "Add the listener's name to listener.security.protocol.map, for instance " + l.Name + ":PLAINTEXT.",
		}
	}
	l.SecurityProtocol = protocol
	return l, nil
}

// checkPorts rejects two listeners on the same port, unless one uses IPv4 and the other IPv6.
func checkPorts(listeners []Listener, list []string) error {
	byPort := map[int][]Listener{}
	for _, l := range listeners {
		if l.Port != 0 {
			byPort[l.Port] = append(byPort[l.Port], l)
		}
	}
	for _, l := range listeners { // Iterate over the slice, not the map, so that the error is deterministic.
		same := byPort[l.Port]
		if l.Port == 0 || len(same) < 2 {
			continue
		}
		var v4, v6, names int
		for _, s := range same {
			switch ip, err := netip.ParseAddr(s.Host); {
			case err != nil:
				names++
			case ip.Is4():
				v4++
			default:
				v6++
			}
		}
		switch {
		case names > 1:
			return messageError("Each listener must have a different port, listeners: %s", javaString(list))
		case v4+v6 == 2 && (v4 != 1 || names > 0):
			return messageError("If you have two listeners on the same port then one needs to be IPv4 and the other "+
				"IPv6, listeners: %s, port: %d", javaString(list), l.Port)
		case v4+v6 > 2:
			return messageError("Each listener must have a different port unless exactly one listener has an IPv4 "+
				"address and the other IPv6 address, listeners: %s, port: %d", javaString(list), l.Port)
		case v4+v6 == 1 && names == 1:
			// Differs from Kafka: two listeners with an IP address and a host name on the same port are rejected. Kafka
			// accepts them and then fails to bind.
			return messageError("Each listener must have a different port, listeners: %s", javaString(list))
		}
	}
	return nil
}

// parseProtocolMap parses the value of listener.security.protocol.map.
func parseProtocolMap(raw string) (map[string]SecurityProtocol, error) {
	const name = "listener.security.protocol.map"
	m, err := parseCSVMap(name, raw)
	if err != nil {
		return nil, err
	}
	protocols := make(map[string]SecurityProtocol, len(m))
	for listener, protocol := range m {
		p, ok := ParseSecurityProtocol(protocol)
		if !ok {
			return nil, &Error{
				Reason: fmt.Sprintf("Invalid security protocol `%s` defined in %s", protocol, name),
				Hint:   "Use one of " + strings.Join(securityProtocolNames[:], ", ") + ".",
			}
		}
		protocols[strings.ToUpper(listener)] = p
	}
	return protocols, nil
}

// parseCSVMap parses "key:value,key:value". It splits at the last colon, so that
// keys may be IPv6 addresses.
func parseCSVMap(name, raw string) (map[string]string, error) {
	m := map[string]string{}
	for _, pair := range splitCSV(raw) {
		i := strings.LastIndexByte(pair, ':')
		if i < 0 {
			return nil, messageError("Error parsing configuration property '%s': %q has no colon", name, pair)
		}
		m[javaTrim(pair[:i])] = javaTrim(pair[i+1:])
	}
	return m, nil
}
