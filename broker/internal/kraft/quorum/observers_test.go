package quorum

import (
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

func TestObserverOneRoundTripBehindCountsAsCaughtUp(t *testing.T) {
	const roundTrip, following, stuck = 30 * time.Millisecond, 1, 2
	var o observers
	began := time.Now()
	now := began
	for offset := range kafka.Offset(300) {
		now = now.Add(roundTrip)
		o.recordFetch(following, kafka.UUID{}, offset, offset+1, now)
		o.recordFetch(stuck, kafka.UUID{}, 1, offset+1, now)
	}
	all := o.list(now)
	if behind := now.Sub(all[0].LastCaughtUp); behind != roundTrip {
		t.Errorf("the observer that follows is %v behind, want %v", behind, roundTrip)
	}
	if at := all[1].LastCaughtUp.Sub(began); at != roundTrip {
		t.Errorf("the observer that is stuck was caught up after %v, want %v", at, roundTrip)
	}
}
