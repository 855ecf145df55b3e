package replica

import (
	"context"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// fakeLeaders passes the requests of a fixture's fetchers to the test. Like Apache Kafka, it cannot end a long poll.
type fakeLeaders struct {
	fx       *fixture
	requests chan *leaderRequest
}

type leaderRequest struct {
	fx     *fixture
	leader string
	conn   net.Conn
	header protocol.Header
	body   kmsg.Request
}

// startLeaders enables fetching. It must be called before a partition is created.
func (fx *fixture) startLeaders() *fakeLeaders {
	l := &fakeLeaders{fx: fx, requests: make(chan *leaderRequest, 100)}
	dial := func(_ context.Context, _, leader string) (net.Conn, error) {
		client, conn := net.Pipe()
		server := &peertest.Server{Handle: func(h protocol.Header, req kmsg.Request) kmsg.Response {
			l.requests <- &leaderRequest{fx: fx, leader: leader, conn: conn, header: h, body: req}
			return nil
		}}
		go func() {
			for server.ServeOne(conn) {
			}
		}()
		return client, nil
	}
	fx.m.options.Fetch = FetchOptions{
		Leaders: peer.Options{
			Address: func(id kafka.NodeID) (string, bool) { return fmt.Sprint(int(id)), true },
			Dial:    dial, RequestTimeout: time.Hour,
		},
		MaxWait: testMaxWait, MinBytes: 1, MaxBytes: 8 << 20, PartitionMaxBytes: 1 << 20, Backoff: time.Second,
	}
	return l
}

// poll returns the next request, or nil if none arrives within five seconds.
func (l *fakeLeaders) poll() *leaderRequest {
	select {
	case q := <-l.requests:
		return q
	case <-time.After(5 * time.Second):
		return nil
	}
}

func (l *fakeLeaders) next() *leaderRequest {
	l.fx.t.Helper()
	q := l.poll()
	if q == nil {
		l.fx.t.Fatal("the follower sends no request")
	}
	return q
}

// nextFetch returns the next request, which must fetch from the given offset.
func (l *fakeLeaders) nextFetch(offset int64) *leaderRequest {
	l.fx.t.Helper()
	q := l.next()
	expect(l.fx.t, "fetch offset", q.fetch().Topics[0].Partitions[0].FetchOffset, offset)
	return q
}

func (l *fakeLeaders) expectNoRequest(when string) {
	l.fx.t.Helper()
	if q := l.poll(); q != nil {
		l.fx.t.Fatalf("the follower sends %+v %s", q.body, when)
	}
}

func (q *leaderRequest) fetch() *kmsg.FetchRequest { return q.body.(*kmsg.FetchRequest) }

func (q *leaderRequest) respond(resp kmsg.Response) {
	q.fx.t.Helper()
	resp.SetVersion(q.header.Version)
	must.Get(q.conn.Write(protocol.AppendResponse(nil, q.header.CorrelationID, resp)))(q.fx.t)
}

// respondWith responds to a fetch of events-0 without creating a session. The follower must skip a partition that it
// has not requested.
func (q *leaderRequest) respondWith(records []byte, highWatermark int64, err *kerr.Error) {
	q.fx.t.Helper()
	p := kmsg.NewFetchResponseTopicPartition()
	p.RecordBatches = records
	p.HighWatermark = highWatermark
	if err != nil {
		p.ErrorCode = err.Code
	}
	q.respond(&kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{
		{TopicID: q.fx.ids[events.Topic], Partitions: []kmsg.FetchResponseTopicPartition{{Partition: 9}, p}},
	}})
}

func TestFetcherRestartsTheLogOnlyAtAnOffsetThatTheLeaderHasReported(t *testing.T) {
	listed := func(code int16) func(*leaderRequest) {
		return func(q *leaderRequest) {
			q.respond(&kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{
				Topic:      events.Topic,
				Partitions: []kmsg.ListOffsetsResponseTopicPartition{{ErrorCode: code, Offset: 20}},
			}}})
		}
	}
	withFixture(t, func(t *testing.T, fx *fixture) {
		leaders := fx.startLeaders()
		r := fx.create(2, self)
		leaders.nextFetch(0).respondWith(storedBatch(0, 3, 5), 3, nil)
		for _, respond := range []func(*leaderRequest){
			func(q *leaderRequest) { q.conn.Close() },
			func(q *leaderRequest) { q.respond(&kmsg.ListOffsetsResponse{}) },
			listed(kerr.FencedLeaderEpoch.Code),
			listed(0),
		} {
			leaders.nextFetch(3).respondWith(nil, 0, kerr.OffsetOutOfRange)
			q := leaders.next()
			asked := q.body.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0]
			expect(t, "timestamp", asked.Timestamp, EarliestTimestamp)
			leaders.expectNoRequest("before it knows the log start offset")
			respond(q)
		}
		leaders.nextFetch(20)
		fx.expectOffsets(r, 20, 20)
	})
}

// A fetch tells the leader that the follower has all records below the fetch offset.
func TestFetcherReportsOnlyDurableRecords(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		leaders := fx.startLeaders()
		fx.create(2, self)
		leaders.nextFetch(0).respondWith(storedBatch(0, 3, 5), 0, nil)
		q := leaders.nextFetch(3)
		release := fx.holdSyncs()
		defer release()
		q.respondWith(storedBatch(3, 5, 5), 0, nil)
		leaders.expectNoRequest("before the sync")
		release()
		q = leaders.nextFetch(5)
		fx.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync}, Err: syscall.EIO})
		q.respondWith(storedBatch(5, 7, 5), 0, nil)
		leaders.expectNoRequest("after a failed sync")
	})
}

func TestFetcherFollowsTheCurrentLeader(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		leaders := fx.startLeaders()
		r := fx.create(2, self, 3)
		q := leaders.nextFetch(0)
		fx.change(metadata.PartitionChangeRecord{ISR: nodes{2, 3}})
		leaders.expectNoRequest("after a change of the ISR")
		for _, leader := range (nodes{3, kafka.NoNode, 2, self}) {
			fx.change(metadata.PartitionChangeRecord{Leader: leader})
			if q != nil {
				q.respondWith(storedBatch(0, 3, 5), 3, nil) // The previous leader responds late.
				q = nil
			}
			if leader > self {
				q = leaders.nextFetch(0)
				expect(t, "leader", q.leader, fmt.Sprint(int(leader)))
			}
			leaders.expectNoRequest("to a previous leader")
		}
		fx.expectOffsets(r, 0, 0)
		expect(t, "warnings", fx.warnings.take(), 0)
	})
}

func TestFetcherInterruptsALongPollThatWouldDelayProducers(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		leaders := fx.startLeaders()
		fx.create(2, self)
		leaders.nextFetch(0)
		created := fx.partitionRecord(kafka.TopicPartition{Topic: events.Topic, Partition: 1}, 2, self)
		created.LeaderEpoch = 0
		fx.apply(created)
		leaders.expectNoRequest("for a new partition")

		other := kafka.TopicPartition{Topic: "other"}
		fx.apply(fx.topicRecord(other.Topic), fx.partitionRecord(other, 2, self))
		q := leaders.next()
		sizes := map[kafka.UUID]int{}
		for _, topic := range q.fetch().Topics {
			sizes[topic.TopicID] += len(topic.Partitions)
		}
		expect(t, "partitions by topic", sizes, map[kafka.UUID]int{fx.ids[events.Topic]: 2, fx.ids[other.Topic]: 1})
		expect(t, "warnings", fx.warnings.take(), 0)

		fx.apply(&metadata.RemoveTopicRecord{TopicID: fx.ids[events.Topic]})
		q.respond(&kmsg.FetchResponse{SessionID: 7})
		forgotten := leaders.next().fetch().ForgottenTopics
		expect(t, "forgotten topics", len(forgotten), 1)
		expect(t, "forgotten partitions", len(forgotten[0].Partitions), 2)

		fx.apply(&metadata.BrokerRegistrationChangeRecord{BrokerID: 2, BrokerEpoch: 102, Fenced: metadata.Fence})
		expect(t, "session after the leader was fenced", leaders.next().fetch().SessionEpoch, 0)
	})
}

func TestFetcherPausesWhileTheTierReplacesTheLog(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		store := fx.useStore()
		leaders := fx.startLeaders()
		r := fx.create(2, self)
		leaders.nextFetch(0).respondWith(nil, 0, kerr.KafkaStorageError)
		leaders.nextFetch(0).respondWith(nil, 0, kerr.OffsetMovedToTieredStorage)
		done := <-store.followerStarts
		fx.change(metadata.PartitionChangeRecord{ISR: nodes{2}})
		leaders.expectNoRequest("while the log is replaced")
		must.OK(t, r.Log().RestartAsFollower(20, 5))
		done()
		leaders.nextFetch(20).respondWith(nil, 0, kerr.OffsetMovedToTieredStorage)

		// The next leader epoch does not wait, and the late end of the replacement does not restore the old epoch.
		done = <-store.followerStarts
		fx.change(metadata.PartitionChangeRecord{Leader: 2})
		q := leaders.nextFetch(20)
		done()
		q.respondWith(storedBatch(20, 22, 6), 0, nil)
		expect(t, "leader epoch", leaders.nextFetch(22).fetch().Topics[0].Partitions[0].CurrentLeaderEpoch, 6)
	})
}

func TestFetcherTruncatesALogThatDivergesAtItsStart(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		leaders := fx.startLeaders()
		r := fx.create(2, self)
		leaders.nextFetch(0).respondWith(storedBatch(0, 3, 4), 0, nil)
		diverging := kmsg.FetchResponseTopicPartitionDivergingEpoch{Epoch: 4, EndOffset: 0}
		leaders.nextFetch(3).respond(&kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{
			{TopicID: r.TopicID(), Partitions: []kmsg.FetchResponseTopicPartition{{DivergingEpoch: diverging}}},
		}})
		leaders.nextFetch(0)
		expect(t, "warnings", fx.warnings.take(), 0)
	})
}
