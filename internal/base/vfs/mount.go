package vfs

import (
	"os"
	"path/filepath"
	"strings"
)

// Mount describes a mounted file system of the operating system.
type Mount struct {
	// Point is the directory on which the file system is mounted.
	Point string
	// Type is the type of the file system, such as "ext4" or "tmpfs".
	Type string
	// Root is the directory of the file system that is mounted. It is "/" unless the mount is a bind mount.
	Root string
}

// Locate resolves the symbolic links in the absolute name of a file of the operating system, and returns the result
// with the mount that holds it. It returns name if the links cannot be resolved. The mount is zero if it is unknown, as
// on systems other than Linux.
func Locate(name string) (resolved string, mount Mount) {
	resolved, err := filepath.EvalSymlinks(name)
	if err != nil {
		resolved = name
	}
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return resolved, Mount{}
	}
	return resolved, findMount(string(table), resolved)
}

// findMount returns the innermost mount that contains name, from a table in the format of proc_pid_mountinfo(5). Of
// several mounts on the same directory, the last one hides the others.
func findMount(table, name string) (found Mount) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace
	for line := range strings.Lines(table) {
		before, after, _ := strings.Cut(line, " - ")
		fields := strings.Fields(before)
		if len(fields) < 5 {
			continue
		}
		point := unescape(fields[4])
		if len(point) >= len(found.Point) && strings.HasPrefix(name+"/", strings.TrimSuffix(point, "/")+"/") {
			kind, _, _ := strings.Cut(after, " ")
			found = Mount{Point: point, Type: kind, Root: unescape(fields[3])}
		}
	}
	return found
}
