package txnstate

import (
	"testing"

	"moldau.dev/moldau/internal/kafka"
)

func TestOutcomeIsKnownOnlyForTheSameTransaction(t *testing.T) {
	const openAtMs = 100
	writer, next := Producer{ID: 1, Epoch: 5}, Producer{ID: 1, Epoch: 6}
	tp := kafka.TopicPartition{Topic: "t"}
	for _, c := range []struct {
		name                           string
		t                              Transaction
		isKept, isCommitted, isRunning bool
	}{
		{name: "open", t: Transaction{Producer: writer, State: Ongoing, Version: V2, StartMs: 200}, isRunning: true},
		{name: "open with the next epoch", t: Transaction{Producer: next, State: Ongoing, Version: V2}},
		{name: "open in version 1", t: Transaction{Producer: writer, State: Ongoing, StartMs: 99}, isRunning: true},
		{name: "later in version 1", t: Transaction{Producer: writer, State: Ongoing, StartMs: openAtMs}},
		{name: "committing", t: Transaction{Producer: next, State: PrepareCommit, Version: V2}, isRunning: true},
		{name: "committing in version 1", t: Transaction{Producer: writer, State: PrepareCommit}, isRunning: true},
		{name: "successor committing in version 1", t: Transaction{Producer: next, State: PrepareCommit}},
		{name: "kept", t: Transaction{Producer: next, State: PrepareCommit}, isKept: true, isRunning: true},
		{name: "aborting", t: Transaction{Producer: next, State: PrepareAbort, Version: V2}},
		{name: "aborted", t: Transaction{Producer: next, State: CompleteAbort, Version: V2}},
		{name: "committed", t: Transaction{Producer: next, State: CompleteCommit, Version: V2}, isCommitted: true},
		{name: "successor committed in version 1", t: Transaction{Producer: next, State: CompleteCommit}},
		{name: "later commit", t: Transaction{Producer: Producer{ID: 1, Epoch: 7}, State: CompleteCommit, Version: V2}},
		{name: "other kept commit", t: Transaction{lastKept: &keptCommit{next, []kafka.TopicPartition{tp}}}},
	} {
		if !c.t.isComplete() {
			c.t.Partitions = []kafka.TopicPartition{tp}
		}
		if !c.isKept {
			c.t.NextEpoch = kafka.NoProducerEpoch
		}
		isCommitted, isRunning := c.t.IsCommitted(writer, tp), c.t.IsRunning(writer, tp, openAtMs)
		if isCommitted != c.isCommitted || isRunning != c.isRunning {
			t.Errorf("%s: committed %t, running %t", c.name, isCommitted, isRunning)
		}
	}
}

func TestNewProducerIDFollowsOnlyTheLastEpochOfThePreviousID(t *testing.T) {
	rotated := &Transaction{Producer: Producer{ID: 2}, PreviousID: 1, State: CompleteCommit, Version: V2}
	for p, want := range map[Producer]bool{
		{ID: 1, Epoch: lastEpoch}:     true,
		{ID: 1, Epoch: lastEpoch - 1}: false,
		{ID: 3, Epoch: lastEpoch}:     false,
	} {
		if rotated.IsCommitted(p, kafka.TopicPartition{}) != want {
			t.Errorf("%v: want %t", p, want)
		}
	}
}
