package subprocess

import (
	"fmt"
	"os"
)

// executable returns a path that refers to the running program even after it has been replaced on disk.
func executable() (string, error) { return "/proc/self/exe", nil }

// nameProcess replaces the name "exe", which top would otherwise show.
func nameProcess(name string) { _ = os.WriteFile("/proc/self/comm", []byte(name), 0) }

func preferAsOOMVictim(pid int) {
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), []byte("1000"), 0)
}

// residentBytes returns the memory of a process without the pages of its executable, which all children share.
func residentBytes(pid int) (int64, bool) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	var size, resident, shared int64
	if err == nil {
		_, err = fmt.Sscan(string(text), &size, &resident, &shared)
	}
	return (resident - shared) * int64(os.Getpagesize()), err == nil
}
