package controller

import (
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestFrozenBrokerLosesItsPartitionsButKeepsItsSession(t *testing.T) {
	b, partition := withPartition(t, "[1, 2, 3]", "")
	epoch := b.image.Broker(1).Epoch
	if r := b.core.FenceFrozen(1, epoch-1); !errors.Is(r.Err, kerr.StaleBrokerEpoch) {
		t.Errorf("an earlier epoch: got %v", r.Err)
	}
	b.do(func() Result { return b.core.FenceFrozen(1, epoch) })
	if p := partition(); p.Leader != 2 || slices.Contains(p.ISR, 1) {
		t.Error(show(p))
	}
	if r := b.register(1, 2, nil); !errors.Is(r.Err, kerr.DuplicateBrokerRegistration) {
		t.Errorf("another process with the same ID: got %v", r.Err)
	}
	b.heartbeat(1, nil)
	if b.image.Broker(1).Fenced {
		t.Error("a heartbeat has not unfenced the broker")
	}
}
