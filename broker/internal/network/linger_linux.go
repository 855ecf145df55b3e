package network

import "golang.org/x/sys/unix"

// hasUnacknowledgedData implements link.isDelivering for a TCP socket whose sending side is shut down.
func hasUnacknowledgedData(fd int) bool {
	size, err := unix.IoctlGetUint32(fd, unix.SIOCOUTQ)
	return err == nil && size > 1 // Linux counts the FIN as one byte.
}
