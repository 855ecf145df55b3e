package vfs

import "os"

// isLocked always returns false, because Windows cannot query a lock without acquiring it.
func isLocked(*os.File) (bool, error) { return false, nil }
