package task

import (
	"fmt"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/history"
)

// The tests with a real broker are in internal/connect/worker.
func TestStartOfPartition(t *testing.T) {
	// Epoch 0 has the offsets before 100, and epoch 50 those before 300.
	log := &partitionLog{logID: logID{"cluster", "topic"}, leaderEpoch: 50}
	log.endOf = func(epoch int32) (history.Position, error) {
		if epoch < 50 {
			return history.Position{Offset: 100}, nil
		}
		return history.Position{Epoch: 50, Offset: 300}, nil
	}
	stored := func(text string, unfinished int64) *connect.Checkpoint {
		c := &connect.Checkpoint{Unfinished: unfinished}
		must.OK(t, c.History.UnmarshalText([]byte(text)))
		return c
	}
	var full string
	for i := range 16 {
		full += fmt.Sprintf("%d:%d-%d,", 1+i, 100+i, 101+i)
	}
	for name, test := range map[string]struct {
		positions
		offset, lost int64
		mustStop     bool
	}{
		"offset that a mirror has copied with its metadata": {
			positions: positions{committed: parseCommit(200, 9, `{"clusterId":"a","topicId":"b","history":"9:0-200"}`)},
			offset:    200,
		},
		"offset of a deleted topic": {
			positions: positions{
				committed: parseCommit(200, 0, `{"clusterId":"cluster","topicId":"b","history":"0:0-200"}`),
			},
		},
		"metadata of another offset": {
			positions: positions{committed: parseCommit(200, -1, `{"history":"0:0-150","stopped":"x"}`)}, offset: 200,
		},
		"offset without an epoch beyond the log": {
			positions: positions{committed: parseCommit(400, -1, "")}, offset: 300, lost: 100, mustStop: true,
		},
		"operator has moved the group beyond the checkpoint": {
			positions: positions{committed: parseCommit(200, -1, ""), checkpoint: stored("0:0-50", 0)}, offset: 200,
		},
		"loss before all remembered epochs": {
			positions: positions{checkpoint: stored(full, 0)}, offset: 100, lost: 16, mustStop: true,
		},
		"checkpoint without a commit": {positions: positions{checkpoint: stored("0:0-50", 0)}, offset: 50},
		"unfinished records of which some are lost": {
			positions: positions{
				committed: parseCommit(80, 0, ""), checkpoint: stored("0:0-110", 20), isKeyed: true, isBuffered: true,
			},
			offset: 90, lost: 10, mustStop: true,
		},
		"finished records of which some are lost": {
			positions: positions{
				committed: parseCommit(110, 0, ""), checkpoint: stored("0:0-110", 20), isKeyed: true, isBuffered: true,
			},
			offset: 100, lost: 10, mustStop: true,
		},
	} {
		s := must.Get(test.decide(log))(t)
		if s.handled.Last().Offset != test.offset || s.lost != test.lost || s.mustStop != test.mustStop {
			t.Errorf("%s: got %+v", name, s)
		}
	}
	for _, checkpoint := range []*connect.Checkpoint{nil, stored("-1:200-200", 0)} {
		s := must.Get(positions{committed: parseCommit(200, -1, ""), checkpoint: checkpoint}.decide(log))(t)
		if got := s.handled.Last(); got != (history.Position{Epoch: 50, Offset: 200}) {
			t.Errorf("a position without an epoch has become %v", got)
		}
	}
	if _, err := (positions{checkpoint: stored("10000:0-50", 0)}).decide(log); !connect.IsRetriable(err) {
		t.Errorf("a checkpoint from a later epoch returns %v", err)
	}
}
