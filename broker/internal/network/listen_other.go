//go:build !unix

package network

import "net"

// setBacklog does nothing on this platform, so the system's default backlog applies.
func setBacklog(net.Listener, int) error { return nil }

// isTemporary reports whether Accept may succeed later. On this platform, all errors are treated as permanent.
func isTemporary(error) bool { return false }
