package controller

import (
	"errors"
	"fmt"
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

func TestFrozenBrokerIsNotFencedAtTheCostOfAnUncleanElection(t *testing.T) {
	for _, test := range []struct {
		unclean, inSync, wantFenced bool
	}{
		{unclean: true},
		{unclean: true, inSync: true, wantFenced: true},
		{wantFenced: true},
	} {
		b, partition := withPartition(t, "[1, 2]", fmt.Sprintf(`{"Name": "min.insync.replicas", "Value": "1"},
			{"Name": "unclean.leader.election.enable", "Value": "%t"}`, test.unclean))
		if !test.inSync {
			b.kill(2)
			b.heartbeat(2, nil)
		}
		b.do(func() Result { return b.core.FenceFrozen(1, b.image.Broker(1).Epoch) })
		if fenced := b.image.Broker(1).Fenced; fenced != test.wantFenced {
			t.Errorf("%+v: fenced is %t, and the partition is %s", test, fenced, show(partition()))
		}
	}
}
