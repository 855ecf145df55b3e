package vfs

import (
	"fmt"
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

// MountOf returns the mount that holds the file with the given absolute name, which must have no symbolic links. It
// fails on systems other than Linux.
func MountOf(name string) (Mount, error) {
	const file = "/proc/self/mountinfo"
	table, err := os.ReadFile(file)
	if err != nil {
		return Mount{}, err
	}
	mount := findMount(string(table), filepath.ToSlash(name))
	if mount.Point == "" {
		return Mount{}, fmt.Errorf("%s has no mount for %s", file, name)
	}
	return mount, nil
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
