package kafka

import (
	"net"
	"strconv"
)

// HostPort returns the address "host:port", or "[host]:port" if host is an IPv6 address.
func HostPort[P int | int32 | uint16](host string, port P) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}
