package txnstate

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// TestRandomHistoriesKeepThePromisesOfTwoPhaseCommit mixes requests of current and fenced clients in both protocol
// versions with failovers, rejected writes, timeouts and exhausted epochs.
func TestRandomHistoriesKeepThePromisesOfTwoPhaseCommit(t *testing.T) {
	commits := 0
	for seed := range uint64(200) {
		m := model{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), fixture: newFixture(int16(seed % 3))}
		m.lastKept = coordinator.NoProducer
		for range 100 {
			m.step()
		}
		commits += m.keptCommits
	}
	if commits < 100 {
		t.Errorf("only %d kept transactions were committed", commits)
	}
}

// model tracks what the clients of one transactional ID have been told.
type model struct {
	*fixture
	t    *testing.T
	seed uint64
	rng  *rand.Rand

	// issued lists the producers in all responses. The last one is the current client.
	issued []Producer
	// writer has written the open transaction, and kept is set once a client has kept it.
	writer Producer
	kept   bool
	// lastKept has written the last kept transaction that was committed.
	lastKept    Producer
	keptCommits int
}

// modelPartition is the only partition to which the clients write.
var modelPartition = kafka.TopicPartition{Topic: "t"}

func (m *model) require(ok bool, promise string) {
	if !ok {
		m.t.Fatalf("seed %d: %s\n%s", m.seed, promise, m.out.String())
	}
}

func (m *model) step() {
	before := m.shard.Get(testID)
	wasOpen := before != nil && before.State == Ongoing
	req := Request{TransactionalID: testID, Producer: coordinator.NoProducer, Version: Version(2 * m.rng.IntN(2))}
	req.Connection.OpenedMs = m.now.UnixMilli() + 1
	if n := len(m.issued); n > 0 {
		req.Producer = m.issued[max(n-1-m.rng.IntN(3)*m.rng.IntN(2), 0)]
	}
	isCurrent := len(m.issued) > 0 && req.Producer == m.issued[len(m.issued)-1]
	switch op := m.rng.IntN(12); {
	case op < 3 || len(m.issued) == 0:
		m.initialize(req, op > 0, wasOpen)
	case op < 6:
		partitions := []kafka.TopicPartition{modelPartition}
		d := m.send(req, func(r Request) Decision { return m.shard.AddPartitions(m.now, r, partitions) })
		if d.Err == nil {
			m.require(isCurrent && (!wasOpen || !m.kept), "only the current client writes, and not once kept")
			m.writer, m.kept = req.Producer, false
		}
	case op < 8:
		outcome := Outcome(m.rng.IntN(3) > 0)
		d := m.send(req, func(r Request) Decision { return m.shard.EndTxn(m.now, r, outcome) })
		if d.Err == nil && len(d.Records) > 0 {
			m.require(isCurrent || !wasOpen, "only the current client ends a transaction")
			m.issued = append(m.issued, d.Producer)
			if wasOpen && m.kept && outcome == Commit {
				m.lastKept = m.writer
				m.keptCommits++
			}
		}
	case op < 10:
		if before.isEnding() {
			m.write(m.shard.MarkersWritten(m.now, testID, before))
		}
	case op == 10:
		m.load(m.shard.featureLevel)
	default:
		m.wait(m.now.Add(11 * time.Second))
		m.require(!wasOpen || before.IsTwoPhase() == (m.shard.Get(testID).State == Ongoing),
			"a transaction times out unless it uses two-phase commit")
	}
	m.check(wasOpen)
}

func (m *model) initialize(req Request, keep, wasOpen bool) {
	initialize, timeoutMs := m.shard.InitProducerID, int32(10_000)
	if keep {
		initialize = m.shard.KeepPrepared
	}
	if m.rng.IntN(3) > 0 {
		timeoutMs = protocol.TwoPhaseCommitTimeoutMs
	}
	isFirst := len(m.issued) == 0
	if m.rng.IntN(3) > 0 {
		req.Producer = coordinator.NoProducer
	}
	d := m.send(req, func(r Request) Decision { return initialize(m.now, r, timeoutMs) })
	m.require(!keep || !wasOpen || m.shard.Get(testID).State == Ongoing, "KeepPrepared never ends a transaction")
	if d.Err != nil {
		return
	}
	m.require((d.Kept != nil) == wasOpen && (!wasOpen || *d.Kept == m.writer), "the open transaction is reported")
	if isFirst && m.seed%2 == 0 {
		d.Producer.Epoch = lastEpoch - kafka.ProducerEpoch(m.rng.IntN(8))
		m.shard.Get(testID).Epoch = d.Producer.Epoch // The log has the same Transaction.
	}
	m.issued, m.kept = append(m.issued, d.Producer), wasOpen
}

// send runs a request. The log rejects some of the writes.
func (m *model) send(req Request, decide func(Request) Decision) Decision {
	d := decide(req)
	if errors.Is(d.Err, ErrNeedsProducerID) {
		m.lastID++
		req.NewProducerID = new(m.lastID)
		d = decide(req)
	}
	if m.rng.IntN(10) == 0 {
		m.health = "rejecting"
	}
	d.Err, m.health = errors.Join(d.Err, m.write(d.Result)), ""
	return d
}

func (m *model) check(wasOpen bool) {
	t := m.shard.Get(testID)
	if t == nil {
		return
	}
	m.require(t.LastKeptCommit() == m.lastKept, "the last commit of a kept transaction is remembered")
	if m.lastKept != coordinator.NoProducer && !t.isEnding() {
		m.require(t.IsCommitted(m.lastKept, modelPartition), "a lost commit marker can be written again")
		m.require(!t.IsCommitted(m.lastKept, kafka.TopicPartition{Topic: "other"}), "other partitions are aborted")
	}
	switch {
	case t.State == Ongoing:
		m.require(t.Producer == m.writer && t.Has(modelPartition), "a leader does not take it for a hanging one")
	case wasOpen && m.kept:
		m.require(t.ID == m.writer.ID && t.Epoch > m.writer.Epoch, "the markers fence the writer")
	}
}
