package network

import "golang.org/x/sys/unix"

// hasUnacknowledgedData implements link.isDelivering for a TCP socket.
func hasUnacknowledgedData(fd int) bool {
	size, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_NWRITE)
	return err == nil && size > 0
}
