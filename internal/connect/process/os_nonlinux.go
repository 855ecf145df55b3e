//go:build !linux

package process

import "os"

func executable() (string, error) { return os.Executable() }

func nameProcess() {}

func preferAsOOMVictim(int) {}

// residentBytes reports false, because this system has no /proc. The parent then uses the memory in the heartbeats.
func residentBytes(int) (int64, bool) { return 0, false }
