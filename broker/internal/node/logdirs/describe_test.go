package logdirs

import (
	"testing"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka/extension/nodetag"
)

func TestVolatility(t *testing.T) {
	disk := vfs.Mount{Point: "/", Type: "ext4", Root: "/"}
	pod := "/var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/data"
	for name, test := range map[string]struct {
		dir   string
		mount vfs.Mount
		want  nodetag.Volatility
	}{
		"disk":              {"/var/lib/moldau", disk, ""},
		"similar name":      {"/tmpdata", disk, ""},
		"/tmp":              {"/tmp/kafka-logs", disk, nodetag.TempDir},
		"/tmp on own disk":  {"/tmp/kafka-logs", vfs.Mount{Point: "/tmp", Type: "xfs"}, nodetag.TempDir},
		"unknown mount":     {"/private/var/folders/x/data", vfs.Mount{}, nodetag.TempDir},
		"volume below /tmp": {"/tmp/kafka-logs", vfs.Mount{Point: "/tmp/kafka-logs", Type: "ext4"}, ""},
		"tmpfs":             {"/data", vfs.Mount{Point: "/data", Type: "tmpfs"}, nodetag.Memory},
		"container":         {"/data", vfs.Mount{Point: "/", Type: "overlay"}, nodetag.ContainerLayer},
		"emptyDir":          {"/data", vfs.Mount{Point: "/data", Type: "ext4", Root: pod}, nodetag.EmptyDir},
	} {
		if got := volatility(test.dir, test.mount); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
