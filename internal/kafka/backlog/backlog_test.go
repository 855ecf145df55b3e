package backlog

import "testing"

func TestLagCountsTheUnprocessedOffsetsInTheLog(t *testing.T) {
	for name, test := range map[string]struct{ offset, complete, lag, deleted int64 }{
		"no offset":                     {-1, 0, 90, 0},
		"an offset in the log":          {30, 0, 70, 0},
		"an offset beyond the end":      {120, 0, 0, 0},
		"an offset before the start":    {4, 0, 90, 6},
		"completed offsets":             {30, 20, 50, 0},
		"completed and deleted offsets": {4, 20, 76, 6},
	} {
		p := Position{Offset: test.offset, Complete: test.complete, LogStartOffset: 10, HighWatermark: 100}
		if p.Lag() != test.lag || p.Deleted() != test.deleted {
			t.Errorf("%s: got the lag %d and %d deleted offsets, want %+v", name, p.Lag(), p.Deleted(), test)
		}
	}
}

func TestTotalIsUnknownIfOneLagIs(t *testing.T) {
	var total Total
	if total.Value() != nil {
		t.Error("the total of no partitions is known")
	}
	total.Add(new(int64(2)))
	total.Add(new(int64(3)))
	if sum := total.Value(); sum == nil || *sum != 5 {
		t.Errorf("got %+v, want 5", total)
	}
	total.Add(nil)
	if total.Value() != nil {
		t.Errorf("got %+v, want an unknown total", total)
	}
}
