//go:build !linux && !darwin

package network

// hasUnacknowledgedData returns false, because the send queue of a socket is unknown on this platform.
func hasUnacknowledgedData(int) bool { return false }
