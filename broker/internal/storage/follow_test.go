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

// A node that leads an epoch without appending and then becomes a follower may receive records of an older epoch. Those
// records must not be attributed to its own epoch.
func TestBecomingFollowerRemovesLeaderEpochWithoutRecords(t *testing.T) {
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
		t.Errorf("got last epoch %d, want 4", epoch)
	}
	if _, err := l.AppendAsFollower(fetched(2, 4), 6); err != nil {
		t.Fatal(err)
	}
	if epoch, end := l.EndOffsetForEpoch(5); epoch != kafka.NoLeaderEpoch {
		t.Errorf("EndOffsetForEpoch(5) = %d, %d, want no epoch", epoch, end)
	}
	if epoch := l.LastEpoch(); epoch != 4 {
		t.Errorf("got last epoch %d, want 4", epoch)
	}
}

// A late response from the old leader must not truncate the log of a node that has become the leader.
func TestTruncationForStaleLeaderEpochIsRejected(t *testing.T) {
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
