package logdirs

import (
	"path/filepath"
	"strings"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka/extension/nodetag"
)

// Describe returns the free space of a data directory, and whether its storage is volatile.
func Describe(fsys vfs.FS, dir string) nodetag.Dir {
	d := nodetag.Dir{Path: dir}
	if total, usable, err := fsys.DiskUsage(dir); err == nil {
		d.TotalBytes = total
		d.UsableBytes = usable
	}
	if absolute, err := filepath.Abs(dir); err == nil {
		d.Path = absolute
	}
	if fsys == vfs.Default { // The operating system knows nothing about the file systems of tests.
		d.Volatile = volatility(vfs.Locate(d.Path))
	}
	return d
}

// volatility returns the reason why a directory on the given mount does not keep its files, or "" if there is none.
func volatility(dir string, mount vfs.Mount) nodetag.Volatility {
	switch root := nodetag.TempRoot(dir); {
	case mount.Type == "tmpfs", mount.Type == "ramfs":
		return nodetag.Memory
	case strings.Contains(mount.Root, "/kubernetes.io~empty-dir/"):
		return nodetag.EmptyDir
	case root != "" && len(mount.Point) <= len(root):
		// A volume that is mounted below the temporary directory is not cleaned. Containers often have one at Kafka's
		// default, /tmp/kafka-logs.
		return nodetag.TempDir
	case mount.Type == "overlay", mount.Type == "fuse.fuse-overlayfs":
		return nodetag.ContainerLayer
	default:
		return ""
	}
}
