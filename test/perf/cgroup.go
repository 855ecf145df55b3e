package main

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// cgroupRoot is the usual mount point of the cgroup file systems.
const cgroupRoot = "/sys/fs/cgroup"

// cgroupLayout describes the memory controller of one cgroup version.
type cgroupLayout struct {
	// home is the directory of this process's cgroup, and parent is the one in which new cgroups are created.
	home, parent string
	// limitFile holds the memory limit. anonymousKey is the key of the anonymous memory in memory.stat.
	limitFile, anonymousKey string
}

// findCgroupLayout returns the layout for the contents of /proc/self/cgroup.
//
// In version 1, new cgroups are children of this process's cgroup, so that its limits still apply. Version 2 does not
// allow that for a cgroup with processes, so they are its siblings.
func findCgroupLayout(root, membership string) (cgroupLayout, error) {
	var layout cgroupLayout
	for line := range strings.Lines(membership) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		switch {
		case len(fields) < 3:
		case slices.Contains(strings.Split(fields[1], ","), "memory"):
			home := filepath.Join(root, "memory", fields[2])
			return cgroupLayout{home, home, "memory.limit_in_bytes", "rss"}, nil
		case fields[1] == "":
			layout = cgroupLayout{
				filepath.Join(root, fields[2]), filepath.Join(root, path.Dir(fields[2])), "memory.max", "anon",
			}
		}
	}
	if layout.home == "" {
		return layout, errors.New("this process is in no cgroup with a memory controller")
	}
	return layout, nil
}

// cacheLimit is a memory cgroup that limits the page cache of one process.
type cacheLimit struct {
	cgroupLayout
	dir string
	pid int
}

// newCacheLimit creates a cgroup without a limit and moves a process into it. The caller must call remove.
//
// Memory that the process already has stays charged to its former cgroup. That includes the cached pages of its
// executable and libraries, so the limit cannot evict its code.
func newCacheLimit(pid int) (*cacheLimit, error) {
	membership, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	layout, err := findCgroupLayout(cgroupRoot, string(membership))
	if err != nil {
		return nil, err
	}
	c := &cacheLimit{layout, filepath.Join(layout.parent, fmt.Sprint("moldau-bench-", pid)), pid}
	if err := os.Mkdir(c.dir, 0o750); err != nil {
		return nil, fmt.Errorf("create a memory cgroup, which usually requires root: %w", err)
	}
	if err := c.moveTo(c.dir); err != nil {
		return nil, errors.Join(err, os.Remove(c.dir))
	}
	return c, nil
}

func (c *cacheLimit) moveTo(dir string) error {
	return os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(c.pid)), 0)
}

// set allows the process the given size of page cache in addition to its current heap and stacks. Every broker thus
// gets the same page cache, regardless of the size of its heap.
func (c *cacheLimit) set(size int64) error {
	anonymous, err := readCounter(filepath.Join(c.dir, "memory.stat"), c.anonymousKey)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(c.dir, c.limitFile), []byte(strconv.FormatInt(anonymous+size, 10)), 0)
}

// remove moves the process back and deletes the cgroup.
func (c *cacheLimit) remove() error {
	_ = c.moveTo(c.home) // This fails if the process has exited. Any other failure makes the deletion fail too.
	return os.Remove(c.dir)
}

// readCounter returns a value from a file whose lines have the form "KEY VALUE".
func readCounter(file, key string) (int64, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, key+" "); ok {
			return strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		}
	}
	return 0, fmt.Errorf("%s has no line for %s", file, key)
}
