package vfs

import "testing"

func TestFindMountReturnsInnermostVisibleMount(t *testing.T) {
	const table = `600 500 0:50 / / rw,relatime master:1 - overlay overlay rw,lowerdir=/a
601 600 8:1 /volumes/kafka /data rw - ext4 /dev/sda1 rw
602 601 8:2 / /data/my\040disk rw - xfs /dev/sdb rw
603 600 8:3 / /scratch rw - xfs /dev/sdc rw
604 603 0:51 / /scratch rw shared:7 - tmpfs tmpfs rw
`
	for name, want := range map[string]Mount{
		"/database":          {"/", "overlay", "/"},
		"/data":              {"/data", "ext4", "/volumes/kafka"},
		"/data/my disk/logs": {"/data/my disk", "xfs", "/"},
		"/scratch/logs":      {"/scratch", "tmpfs", "/"},
	} {
		if got := findMount(table, name); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}
