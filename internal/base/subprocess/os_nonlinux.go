//go:build !linux

package subprocess

import "os"

func executable() (string, error) { return os.Executable() }

func nameProcess(string) {}

func preferAsOOMVictim(int) {}

// residentBytes reports false, because this system has no /proc.
func residentBytes(int) (int64, bool) { return 0, false }
