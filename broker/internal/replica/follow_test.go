package replica

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/replica/fetcher"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
)

var inEpoch5 = fetcher.Partition{LeaderEpoch: 5}

// createFollower creates a follower of broker 2 whose log has the offsets [start, end).
func (fx *fixture) createFollower(start, end kafka.Offset) *Replica {
	r := fx.create(2, self)
	must.OK(fx.t, r.Log().RestartAsFollower(start, 5))
	if end > start {
		fx.replicate(r.Log(), end, 5)
	}
	return r
}

func TestFollowerAppendsOnlyBatchesThatContinueItsLog(t *testing.T) {
	for name, test := range map[string]struct {
		end      kafka.Offset // The log starts at offset 5.
		fetched  []byte
		accepted bool
	}{
		"next batch":                       {7, storedBatch(7, 9, 5), true},
		"batch that overlaps the log":      {7, storedBatch(6, 9, 5), false},
		"empty log that starts in a batch": {5, storedBatch(3, 9, 5), true},
		"empty log before a gap":           {5, storedBatch(7, 9, 5), true},
		"empty log after the batch":        {5, storedBatch(3, 5, 5), false},
	} {
		withCase(t, name, func(t *testing.T, fx *fixture) {
			r := fx.createFollower(5, test.end)
			err := r.appendFetched(inEpoch5,
				&kmsg.FetchResponseTopicPartition{RecordBatches: test.fetched, LogStartOffset: 5, HighWatermark: 12})
			expect(t, "accepted", err == nil, test.accepted)
			if !test.accepted {
				fx.expectOffsets(r, 5, test.end)
				return
			}
			fx.expectOffsets(r, 5, 9)
			expect(t, "high watermark", r.Log().HighWatermark(), 9)
			expect(t, "lag", fx.m.MaxLag(), 3)
		})
	}
}

// The log has the offsets [0, 4) in leader epoch 3, which are committed, and [4, 8) in leader epoch 4 (KIP-279).
func TestFollowerTruncatesToTheLowerEndOfTheDivergingEpoch(t *testing.T) {
	for name, test := range map[string]struct {
		epoch     int32
		leaderEnd int64
		wantEnd   kafka.Offset
		err       error
		warnings  int64
	}{
		"the epoch ends earlier on the leader": {4, 6, 6, nil, 0},
		"the epoch ends earlier here":          {3, 6, 4, nil, 0},
		"committed records":                    {3, 2, 2, nil, 1},
		"all records":                          {3, 0, 0, nil, 1},
		"nothing to truncate":                  {4, 8, 8, kerr.InvalidRequest, 0},
		"negative offset":                      {4, -1, 8, kerr.InvalidRequest, 0},
	} {
		withCase(t, name, func(t *testing.T, fx *fixture) {
			r := fx.create(2, self)
			for i, epoch := range []kafka.LeaderEpoch{3, 3, 4, 4} {
				fx.replicate(r.Log(), kafka.Offset(2*i+2), epoch)
			}
			r.followHighWatermark(5, 4)
			err := r.truncateDiverging(inEpoch5,
				&kmsg.FetchResponseTopicPartitionDivergingEpoch{Epoch: test.epoch, EndOffset: test.leaderEnd})
			expectError(t, "truncation", err, test.err)
			fx.expectOffsets(r, 0, test.wantEnd)
			expect(t, "warnings", fx.warnings.take(), test.warnings)
		})
	}
}

func TestFollowerDiscardsItsRecordsOnlyIfTheLeaderStartsBeyondThem(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.createFollower(5, 8)
		for _, leaderStart := range []kafka.Offset{2, 8} {
			expectError(t, "restart", r.restartAtLeaderStart(inEpoch5, leaderStart), kerr.OffsetOutOfRange)
			fx.expectOffsets(r, 5, 8)
		}
		// The first restart empties the log, which may then restart at any offset.
		for _, leaderStart := range []kafka.Offset{9, 2} {
			must.OK(t, r.restartAtLeaderStart(inEpoch5, leaderStart))
			fx.expectOffsets(r, leaderStart, leaderStart)
		}
	})
}
