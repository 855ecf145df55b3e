package listeners

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka/config"
)

// ListenFunc opens a socket. It has the signature of net.ListenConfig.Listen.
type ListenFunc = func(ctx context.Context, network, address string) (net.Listener, error)

// Bound is an open socket of a configured listener.
type Bound struct {
	config.Listener
	Socket *Socket
}

// Socket is a listening socket that Set.CloseDuring can close and open again.
type Socket struct {
	net.Listener
	addr   net.Addr
	listen ListenFunc
}

// Addr returns the local address. It may be called during Set.CloseDuring.
func (s *Socket) Addr() net.Addr { return s.addr }

// Set holds the open sockets of a node. A listener has several sockets if its host name has several addresses.
type Set []Bound

// Open opens the sockets of the configured listeners. If a custom ListenFunc is given, Open calls it once for each
// listener. Otherwise it opens TCP sockets with the given backlog. After an error no socket remains open.
func Open(ctx context.Context, configured []config.Listener, backlog int, custom ListenFunc) (Set, error) {
	listen := custom
	if custom == nil {
		listen = func(ctx context.Context, _, address string) (net.Listener, error) {
			return network.Listen(ctx, address, backlog)
		}
	}
	open := func(address string) ([]net.Listener, error) {
		if custom != nil {
			socket, err := custom(ctx, "tcp", address)
			return []net.Listener{socket}, err
		}
		return listenAll(ctx, address, lookupAddresses, listen)
	}
	var set Set
	for _, l := range configured {
		sockets, err := open(l.Address())
		if err != nil {
			set.Close()
			return nil, ListenError("listeners", l.Address(), err)
		}
		for _, socket := range sockets {
			reopenable := &Socket{Listener: socket, addr: socket.Addr(), listen: listen}
			set = append(set, Bound{Listener: l, Socket: reopenable})
		}
	}
	return set, nil
}

// Close closes all sockets.
func (s Set) Close() {
	for _, b := range s {
		_ = b.Socket.Close() // Ignore the error, because the server that used the socket has usually closed it already.
	}
}

// CloseDuring closes the sockets, calls wait, and opens them again at the same addresses unless wait has failed. In the
// meantime clients are refused, instead of waiting in the listen backlog. No server may use the sockets yet.
func (s Set) CloseDuring(ctx context.Context, wait func(context.Context) error) error {
	s.Close()
	if err := wait(ctx); err != nil {
		return err
	}
	for _, b := range s {
		address := b.Socket.addr.String()
		reopened, err := b.Socket.listen(ctx, "tcp", address)
		if err != nil {
			return ListenError("listeners", address, err)
		}
		b.Socket.Listener = reopened
	}
	return nil
}

// Addr returns the first local address of the named listener, or nil if there is no such listener.
func (s Set) Addr(name string) net.Addr {
	for _, b := range s {
		if b.Name == name {
			return b.Socket.Addr()
		}
	}
	return nil
}

// URLs returns the local addresses of all sockets in the form NAME://host:port.
func (s Set) URLs() []string {
	var urls []string
	for _, b := range s {
		urls = append(urls, b.Name+"://"+b.Socket.Addr().String())
	}
	return urls
}

// Resolve returns a copy of the advertised listeners in which port 0 is replaced by the port that the operating system
// has chosen.
func (s Set) Resolve(advertised []config.Listener) []config.Listener {
	resolved := slices.Clone(advertised)
	for i := range resolved {
		for _, b := range s {
			addr, err := netip.ParseAddrPort(b.Socket.Addr().String())
			if err == nil && b.Name == resolved[i].Name && resolved[i].Port == 0 {
				resolved[i].Port = int(addr.Port())
			}
		}
	}
	return resolved
}

// ListenTCP listens on every local address of the host in address. For example, localhost often stands for both
// 127.0.0.1 and ::1, and a client may try either. If the port is 0, all sockets get the same free port.
func ListenTCP(ctx context.Context, address string) ([]net.Listener, error) {
	return listenAll(ctx, address, lookupAddresses, new(net.ListenConfig).Listen)
}

func lookupAddresses(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// listenAll implements ListenTCP with the given functions for resolving a name and for opening a socket.
func listenAll(
	ctx context.Context,
	address string,
	lookup func(ctx context.Context, host string) ([]netip.Addr, error),
	listen ListenFunc,
) ([]net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	// If the name does not resolve, pass it to listen, which then reports the error.
	hosts := []string{host}
	if _, err := netip.ParseAddr(host); err != nil && host != "" {
		if found, err := lookup(ctx, host); err == nil && len(found) > 0 {
			hosts = nil
			for _, addr := range found {
				if name := addr.Unmap().String(); !slices.Contains(hosts, name) {
					hosts = append(hosts, name)
				}
			}
		}
	}
	var sockets []net.Listener
	var unavailable error
	for _, host := range hosts {
		socket, err := listen(ctx, "tcp", net.JoinHostPort(host, port))
		switch {
		case err == nil:
			sockets = append(sockets, socket)
			// Use the same port for the remaining addresses. Splitting cannot fail, because a TCP address always has a
			// port.
			_, port, _ = net.SplitHostPort(socket.Addr().String())
		case errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT):
			unavailable = err // Skip this address, because it belongs to another machine or this machine has no IPv6.
		default:
			for _, socket := range sockets {
				_ = socket.Close() // The error of Close does not matter, because the socket was never used.
			}
			return nil, err
		}
	}
	if len(sockets) == 0 {
		return nil, unavailable
	}
	return sockets, nil
}

// ListenError adds a hint to the error of listening on an address. key is the configuration key of the address.
func ListenError(key, address string, err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err // Unwrap the error, because the outer message only repeats the address.
	}
	hint := "choose"
	if errors.Is(err, syscall.EADDRINUSE) {
		hint = "is another broker running? Stop it, or choose"
	}
	return fmt.Errorf("cannot listen on %s: %w; %s another address with %s", address, err, hint, key)
}
