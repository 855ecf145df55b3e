package logdirs

import (
	"errors"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

func TestMissingPartitionDirectoryMakesShutdownUnclean(t *testing.T) {
	for dir, want := range map[string]kafka.BrokerEpoch{"events-0": 7, "empty-0": checkpoint.NoBrokerEpoch} {
		d := &Dirs{fs: memfs.New()}
		if err := errors.Join(d.fs.MkdirAll("/a/"+dir, 0o755), checkpoint.WriteCleanShutdown(d.fs, "/a", 7),
			vfs.WriteFileAtomic(d.fs, "/a/"+checkpoint.RecoveryPointFile,
				[]byte("0\n2\nevents 0 5\nempty 0 0\n"))); err != nil {
			t.Fatal(err)
		}
		if got := d.PreviousBrokerEpoch([]string{"/a"}); got != want {
			t.Errorf("with only %s: broker epoch %d, want %d", dir, got, want)
		}
	}
}
