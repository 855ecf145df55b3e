package storage

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func fetched(offset kafka.Offset, epoch kafka.LeaderEpoch) record.Batch {
	b := newBatch(2, 10, 1000)
	b.SetBaseOffset(offset)
	b.SetLeaderEpoch(epoch)
	return b
}

// A node that was elected and followed before it got a record may get records of an older
// epoch from its next leader: those must not count as its own.
func TestAnEpochWithoutRecordsIsForgottenByFollowers(t *testing.T) {
	m := mustOpen(t, testOptions(memfs.New(), topicConfig(1<<20), "/data"))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	if _, err := l.AppendAsFollower(fetched(0, 4), 4); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Lead(5); err != nil {
		t.Fatal(err)
	}
	l.Follow(6)
	if epoch := l.LastEpoch(); epoch != 4 {
		t.Errorf("the last record is of epoch %d", epoch)
	}
	if _, err := l.AppendAsFollower(fetched(2, 4), 6); err != nil {
		t.Fatal(err)
	}
	if epoch, end := l.EndOffsetForEpoch(5); epoch != kafka.NoLeaderEpoch {
		t.Errorf("epoch 5 is said to be %d, which ends at %d", epoch, end)
	}
	if epoch := l.LastEpoch(); epoch != 4 {
		t.Errorf("the last record is of epoch %d", epoch)
	}
}

// An answer that comes late must not cut the log of a node that leads by now.
func TestTruncationsForAnOldLeaderAreRefused(t *testing.T) {
	m := mustOpen(t, testOptions(memfs.New(), topicConfig(1<<20), "/data"))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	if _, err := l.AppendAsFollower(fetched(0, 4), 4); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Lead(5); err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{l.TruncateAsFollower(0, 4), l.RestartAsFollower(9, 4)} {
		if !errors.Is(err, kerr.NotLeaderForPartition) {
			t.Errorf("%v", err)
		}
	}
	if l.LogEndOffset() != 2 {
		t.Fatalf("%v", l)
	}
}
