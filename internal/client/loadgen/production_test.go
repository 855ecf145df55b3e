package loadgen

import "testing"

func TestRedeliveredRecordsAreNotNew(t *testing.T) {
	r := &receipts{producers: 2, next: map[[2]uint64]uint64{}}
	for i, step := range []struct {
		partition int32
		id        uint64
		isNew     bool
	}{
		{0, 0, true},
		{0, 4, true},
		{0, 1, true},
		{1, 2, true},
		{0, 0, false},
		{0, 4, false},
		{0, 1, false},
		{0, 3, true},
	} {
		if got := r.add(step.partition, step.id); got != step.isNew {
			t.Errorf("step %d: got %v for %+v", i, got, step)
		}
	}
}
