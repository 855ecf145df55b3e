package txn

import (
	"context"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// serveMarkers makes the other broker respond to each marker with the result of handle.
func (f *fixture) serveMarkers(handle func(kmsg.WriteTxnMarkersRequestMarker) error) {
	serve(f, func(req *kmsg.WriteTxnMarkersRequest) kmsg.Response {
		m := req.Markers[0]
		topic := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: m.Topics[0].Topic}
		topic.Partitions = []kmsg.WriteTxnMarkersResponseMarkerTopicPartition{
			{Partition: m.Topics[0].Partitions[0], ErrorCode: protocol.Code(handle(m))},
		}
		return &kmsg.WriteTxnMarkersResponse{Version: req.Version, Markers: []kmsg.WriteTxnMarkersResponseMarker{
			{ProducerID: m.ProducerID, Topics: []kmsg.WriteTxnMarkersResponseMarkerTopic{topic}},
		}}
	})
}

// commitSlowly commits a transaction whose marker takes some time, and returns the producer's next request.
func (f *fixture) commitSlowly(delay time.Duration) txnstate.Request {
	f.serveMarkers(func(kmsg.WriteTxnMarkersRequestMarker) error {
		time.Sleep(delay)
		return nil
	})
	req := f.begin(remote)
	req.Producer = must.Get(f.EndTxn(f.t.Context(), req, txnstate.Commit))(f.t)
	return req
}

func TestInitProducerIDChecksTheRequest(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		f.configure(func(c *config.TransactionSettings) { c.TransactionTwoPhaseCommitEnable = false })
		longest := strings.Repeat(localID, math.MaxInt16)
		for name, test := range map[string]struct {
			id   string
			opts InitOptions
			want error
		}{
			"the shortest timeout": {localID, InitOptions{TimeoutMs: 1}, nil},
			"the longest timeout":  {localID, InitOptions{TimeoutMs: 60_000}, nil},
			"no timeout":           {localID, InitOptions{}, kerr.InvalidTransactionTimeout},
			"a longer timeout":     {localID, InitOptions{TimeoutMs: 60_001}, kerr.InvalidTransactionTimeout},
			"two-phase commit": {
				localID, InitOptions{TwoPhaseCommit: true}, kerr.TransactionalIDAuthorizationFailed,
			},
			"keeping a transaction": {localID, InitOptions{KeepPrepared: true}, kerr.UnsupportedVersion},
			"an empty ID":           {"", InitOptions{TimeoutMs: 1}, kerr.InvalidRequest},
			"the longest ID":        {longest, InitOptions{TimeoutMs: 1}, nil},
			"a longer ID":           {longest + localID, InitOptions{TimeoutMs: 1}, kerr.InvalidRequest},
			"another coordinator":   {remoteID, InitOptions{TimeoutMs: 1}, kerr.NotCoordinator},
		} {
			req := txnstate.Request{TransactionalID: test.id, Producer: coordinator.NoProducer}
			_, _, err := f.InitProducerID(t.Context(), req, test.opts)
			wantError(t, name, err, test.want)
		}
	})
}

func TestInitProducerIDKeepsAPreparedTransaction(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		_, err := f.Describe(t.Context(), localID)
		wantError(t, "before the first producer", err, kerr.TransactionalIDNotFound)
		req := f.begin(local)
		_, kept, err := f.InitProducerID(t.Context(), req, InitOptions{TwoPhaseCommit: true, KeepPrepared: true})
		must.OK(t, err)
		wantEqual(t, "the kept producer", kept, req.Producer)
		wantEqual(t, "the state", must.Get(f.Describe(t.Context(), localID))(t).State, txnstate.Ongoing)
	})
}

func TestMarkersAreResentUntilEveryPartitionHasOne(t *testing.T) {
	for name, outcome := range map[string]txnstate.Outcome{"committed": txnstate.Commit, "aborted": txnstate.Abort} {
		withFixture(t, name, func(t *testing.T, f *fixture) {
			// A partition with a newer producer epoch needs no marker.
			results := []error{kerr.NotLeaderForPartition, nil, kerr.InvalidProducerEpoch}
			sent := make(chan kafka.TopicPartition, 10)
			f.serveMarkers(func(m kmsg.WriteTxnMarkersRequestMarker) error {
				if m.Committed != bool(outcome) || m.ProducerEpoch != 1 {
					t.Errorf("got the marker %+v", m)
				}
				defer func() { results = results[1:] }()
				sent <- kafka.TopicPartition{Topic: m.Topics[0].Topic, Partition: m.Topics[0].Partitions[0]}
				return results[0]
			})
			req := f.begin(local, remote, leaderless, unknown)
			f.produce(req.Producer)
			must.Get(f.EndTxn(t.Context(), req, outcome))(t)
			time.Sleep(warnInterval + time.Second)
			wantEqual(t, "the local transaction", f.outcome(), name)
			wantEqual(t, "leaderless markers", f.Stats.Leaderless.Load(), 1)
			wantEqual(t, "ending transactions", f.Stats.Ending.Load(), 1)
			f.logged.Want(f.t, "markers could not be written", 1)

			f.apply(election(leaderless, other))
			time.Sleep(time.Second)
			wantEqual(t, "the partitions of the markers", []kafka.TopicPartition{<-sent, <-sent, <-sent},
				[]kafka.TopicPartition{remote, remote, leaderless})
			wantEqual(t, "the unmarked partitions", len(must.Get(f.Describe(t.Context(), localID))(t).Partitions), 0)
			wantEqual(t, "pending markers", f.Stats.Leaderless.Load()+f.Stats.Ending.Load(), 0)
		})
	}
}

func TestConnectionToAFencedOrRemovedBrokerIsClosed(t *testing.T) {
	for name, test := range map[string]struct {
		change metadata.Record
		want   int32
	}{
		"unrelated": {election(local, self), 1},
		"fenced":    {&metadata.FenceBrokerRecord{BrokerID: other}, 2},
		"removed":   {&metadata.UnregisterBrokerRecord{BrokerID: other}, 2},
	} {
		withFixture(t, name, func(t *testing.T, f *fixture) {
			server := serve(f, func(*kmsg.WriteTxnMarkersRequest) kmsg.Response { return nil })
			must.Get(f.EndTxn(t.Context(), f.begin(remote), txnstate.Commit))(t)
			time.Sleep(time.Second)
			f.apply(test.change)
			time.Sleep(time.Second)
			wantEqual(t, "connections", server.Accepted.Load(), test.want)
		})
	}
}

func TestRequestsWaitForThePreviousTransactionForALimitedTime(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		const delay = clientWaitTimeout * 3 / 2
		req, began := f.commitSlowly(delay), time.Now()
		partitions := []kafka.TopicPartition{local}
		ending := FailAll(partitions, txnstate.ErrEnding)
		a := Addition{req, partitions}
		wantEqual(t, "a batch", f.AddOrVerify(t.Context(), []Addition{a, a, a}), []Failures{ending, ending, ending})
		wantEqual(t, "the wait of the batch", time.Since(began), f.opts.Config().AddPartitionsToTxnRetryBackoff)
		wantError(t, "the first attempt", f.AddPartitions(t.Context(), req, partitions), kerr.ConcurrentTransactions)
		must.OK(t, f.AddPartitions(t.Context(), req, partitions))
		wantEqual(t, "the total wait", time.Since(began), delay)
	})
}

func TestHoldWaitsForEarlierCommitsAndDelaysLaterOnes(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		f.commitSlowly(time.Second)
		began := time.Now()
		short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := f.HoldCommits(short, time.Hour); err == nil || f.HoldsCommits() {
			t.Fatalf("got the error %v while a marker is missing", err)
		}
		hold := must.Get(f.HoldCommits(t.Context(), 5*time.Second))(t)
		if _, err := f.HoldCommits(t.Context(), time.Hour); err == nil {
			t.Fatal("two holds are active")
		}
		must.Get(f.EndTxn(t.Context(), f.begin(local), txnstate.Abort))(t)
		wantEqual(t, "the time of the abort", time.Since(began), time.Second)
		req := f.begin(local)
		_, err := f.EndTxn(short, req, txnstate.Commit)
		wantError(t, "a commit after its deadline", err, kerr.CoordinatorNotAvailable)
		must.Get(f.EndTxn(t.Context(), req, txnstate.Commit))(t)
		wantEqual(t, "the time of the commit", time.Since(began), 5*time.Second+time.Millisecond)
		wantEqual(t, "the expired hold was active", hold.Release(), false)
	})
}

func TestWriteMarkersReportsEachPartition(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		f.create(kafka.ConsumerOffsetsTopic, self)
		f.create("lagging", self)
		offsets := kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic}
		lagging := kafka.TopicPartition{Topic: "lagging"}
		change := election(lagging, self)
		change.Replicas = []kafka.NodeID{self, other}
		change.ISR = change.Replicas
		change.Directories = make([]kafka.UUID, 2)
		f.apply(change)
		for name, test := range map[string]struct {
			producer       txnstate.Producer
			tp             kafka.TopicPartition
			groupErr, want error
		}{
			"the first producer":      {tp: local},
			"no producer ID":          {txnstate.Producer{ID: -1}, local, nil, kerr.InvalidRequest},
			"no producer epoch":       {txnstate.Producer{Epoch: -1}, local, nil, kerr.InvalidRequest},
			"another leader":          {tp: remote, want: kerr.NotLeaderForPartition},
			"a lagging follower":      {tp: lagging, want: kerr.RequestTimedOut},
			"offsets":                 {tp: offsets},
			"fenced offsets":          {tp: offsets, groupErr: kerr.ProducerFenced, want: kerr.ProducerFenced},
			"a moved coordinator":     {tp: offsets, groupErr: kerr.NotCoordinator, want: kerr.NotLeaderForPartition},
			"an interrupted response": {tp: offsets, groupErr: context.Canceled, want: kerr.NotLeaderForPartition},
		} {
			f.groupErr = test.groupErr
			m := Markers{coordinator.Marker{Producer: test.producer}, []kafka.TopicPartition{test.tp}}
			wantError(t, name, f.WriteMarkers(t.Context(), []Markers{m})[0][test.tp], test.want)
		}
	})
}
