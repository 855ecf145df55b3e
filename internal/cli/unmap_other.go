//go:build !linux

package cli

// unmapInitPages does nothing on this system.
func unmapInitPages() {}
