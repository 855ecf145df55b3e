package group

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/coordinatortest"
	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
)

// simulation runs a single-partition coordinator whose log stalls, rejects writes and fails over. It compares the
// coordinator with a model that rereads the log after each step.
type simulation struct {
	t       *rapid.T
	log     *coordinatortest.Log
	service *Service
	epoch   kafka.LeaderEpoch
	// loaded is the log end offset at the time the coordinator last loaded the log. All records below it count as
	// committed.
	loaded kafka.Offset
	offset int64
	// pendingPanics is the number of upcoming JoinGroup requests into which the test injects a panic.
	pendingPanics atomic.Int32

	mu   sync.Mutex // mu guards open, the counts of requests that have no response yet.
	open map[string]int
}

var simulated = kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic}

// instances lists the instance IDs of static members. The nil entry stands for a dynamic member.
var instances = []*string{kmsg.StringPtr("i"), kmsg.StringPtr("j"), nil}

// TestCoordinatorMatchesModelUnderWriteFailures checks three properties under write failures. Reads return exactly the
// committed state without waiting, every request receives a response, and the coordinator never hangs.
func TestCoordinatorMatchesModelUnderWriteFailures(t *testing.T) {
	for range testtier.Pick(3, 20) {
		// Use a new synctest bubble for each iteration, because a bubble is limited to one day of virtual time.
		busy := time.AfterFunc(must.Timeout, func() { panic("the coordinator's event loop is stuck") })
		bubble.Test(t, func(t *testing.T) {
			// Wrap t to hide its Deadline method, which must not be called in a synctest bubble.
			proptest.Check(struct{ testing.TB }{t}, simulate)
		})
		busy.Stop()
	}
}

func simulate(t *rapid.T) {
	s := &simulation{t: t, log: coordinatortest.NewLog(), open: make(map[string]int)}
	s.service = NewService(Options{
		NodeID:         1,
		Log:            s.log,
		Config:         testConfig,
		Logger:         discard(),
		MemberIDSuffix: s.memberIDSuffix,
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = s.service.Run(ctx) })
	defer running.Wait()
	defer cancel()
	s.lead()
	groups := rapid.SampledFrom([]string{"g", "h"})
	t.Repeat(map[string]func(*rapid.T){
		"commit": func(t *rapid.T) { s.commit(groups.Draw(t, "group"), nil) },
		"commit in transaction": func(t *rapid.T) {
			s.commit(groups.Draw(t, "group"), &coordinator.Producer{
				ID: kafka.ProducerID(rapid.IntRange(1, 2).Draw(t, "producer")),
			})
		},
		"end transaction": func(t *rapid.T) {
			m := coordinator.Marker{
				Producer: coordinator.Producer{ID: kafka.ProducerID(rapid.IntRange(1, 2).Draw(t, "producer"))},
			}
			m.Committed = rapid.Bool().Draw(t, "commit")
			done := s.begin("a marker")
			s.service.EndTransaction(simulated.Partition, m, done)
		},
		"delete group": func(t *rapid.T) {
			id := groups.Draw(t, "group")
			s.submit("a deletion", func(shard *Shard, _ now) (result, error) {
				_, r := shard.deleteGroups([]string{id})
				return r, nil
			})
		},
		"delete topic": func(*rapid.T) {
			_, image := coordinatortest.MetadataWithLeader(kafka.ConsumerOffsetsTopic, 1, 1, s.epoch)
			_, image = coordinatortest.ApplyRecords(image, &metadata.TopicRecord{Name: "t", TopicID: kafka.UUID{1}})
			s.service.Follow(coordinatortest.ApplyRecords(image, &metadata.RemoveTopicRecord{TopicID: kafka.UUID{1}}))
		},
		"join": func(t *rapid.T) { s.join(t, groups.Draw(t, "group")) },
		"leave": func(t *rapid.T) {
			l := kmsg.NewLeaveGroupRequestMember()
			id := groups.Draw(t, "group")
			l.InstanceID = rapid.SampledFrom(instances).Draw(t, "instance")
			s.submit("a leave", func(shard *Shard, now now) (result, error) {
				_, r, err := shard.leaveGroup(now, id, []kmsg.LeaveGroupRequestMember{l})
				return r, err
			})
		},
		"inject a panic": func(*rapid.T) { s.pendingPanics.Add(1) },
		"hold commits":   func(*rapid.T) { s.log.HoldCommits() },
		"commit the log": func(*rapid.T) { s.log.Commit(simulated) },
		"reject writes":  func(*rapid.T) { s.log.FailCheck(kerr.NotEnoughReplicas) },
		"fail writes":    func(t *rapid.T) { s.log.FailAppends(nil, kerr.KafkaStorageError) },
		"clear failures": func(*rapid.T) {
			s.log.FailCheck(nil)
			s.log.ClearFailures()
		},
		"move": func(*rapid.T) {
			s.service.Follow(coordinatortest.MetadataWithLeader(kafka.ConsumerOffsetsTopic, 1, 2, s.epoch+1))
			s.epoch++
			s.lead()
		},
		"time": func(t *rapid.T) {
			time.Sleep(time.Duration(rapid.SampledFrom([]int{1, 100, 4000, 6000, 700_000}).Draw(t, "ms")) *
				time.Millisecond)
		},
		"": func(*rapid.T) { s.check() },
	})
	// Let all session and rebalance timeouts expire, after which every request must have a response.
	time.Sleep(15 * time.Minute)
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	for label, n := range s.open {
		if n != 0 {
			t.Fatalf("%d requests of kind %q received no response", n, label)
		}
	}
}

func (s *simulation) memberIDSuffix() string {
	if s.pendingPanics.Load() > 0 {
		s.pendingPanics.Add(-1)
		panic("a bug")
	}
	return randomSuffix()
}

func (s *simulation) lead() {
	s.epoch++
	s.service.Follow(coordinatortest.MetadataWithLeader(kafka.ConsumerOffsetsTopic, 1, 1, s.epoch))
	synctest.Wait()
	s.loaded = 0
	for _, b := range s.log.Batches(simulated) {
		s.loaded = b.NextOffset()
	}
}

// begin counts a request as outstanding until the returned function is called, so that the test can detect requests
// that never receive a response.
func (s *simulation) begin(label string) (done func(error)) {
	count := func(by int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.open[label] += by
	}
	count(1)
	return func(error) { count(-1) }
}

func (s *simulation) submit(label string, op func(shard *Shard, now now) (result, error)) {
	s.service.runtime.Submit(simulated, op, s.begin(label))
}

func (s *simulation) commit(group string, producer *coordinator.Producer) {
	s.offset++
	r := result{Producer: producer, Records: []Record{OffsetCommit{
		Key: offset.Key{Group: group, Topic: "t", Partition: int32(s.offset % 2)},
		Value: &offset.Committed{
			Offset:          kafka.Offset(s.offset),
			CommitTimestamp: time.Now().UnixMilli(),
			ExpireTimestamp: offset.NoExpiry,
			TopicID:         kafka.UUID{1},
		},
	}}}
	s.submit("a commit", func(*Shard, now) (result, error) { return r, nil })
}

// join sends a JoinGroup request from a member that never sends another request.
func (s *simulation) join(t *rapid.T, group string) {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version = rapid.SampledFrom([]int16{3, 9}).Draw(t, "version")
	req.Group = group
	req.ProtocolType = "consumer"
	req.SessionTimeoutMillis = 6000
	req.RebalanceTimeoutMillis = rapid.SampledFrom([]int32{20000, 0, math.MinInt32, math.MaxInt32}).
		Draw(t, "rebalance timeout")
	req.InstanceID = rapid.SampledFrom(instances).Draw(t, "instance")
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name = rapid.SampledFrom([]string{"range", "sticky"}).Draw(t, "protocol")
	req.Protocols = append(req.Protocols, p)
	done := s.begin("a join")
	go func() {
		s.service.JoinGroup(context.Background(), Client{ID: "c"}, req)
		done(nil)
	}()
}

// check compares the coordinator's committed offsets with the expected offsets. Reading them must not block.
func (s *simulation) check() {
	synctest.Wait()
	got := make(map[offset.Key]kafka.Offset)
	err := errors.New("the read did not complete")
	s.service.runtime.Read(simulated, func(shard *Shard) {
		for _, group := range []string{"g", "h"} {
			for _, k := range shard.offsets.Keys(group) {
				if c, ok := shard.offsets.Get(k); ok {
					got[k] = c.Offset
				}
			}
		}
	}, func(e error) { err = e })
	synctest.Wait()
	if err != nil {
		s.t.Fatalf("read: %v", err)
	}
	if want := s.committed(); !maps.Equal(got, want) {
		s.t.Fatalf("read %v, committed is %v", got, want)
	}
}

// committed computes the expected offsets from the committed part of the log.
func (s *simulation) committed() map[offset.Key]kafka.Offset {
	committed := make(map[offset.Key]kafka.Offset)
	pending := make(map[kafka.ProducerID]map[offset.Key]kafka.Offset)
	at := make(map[offset.Key]kafka.Offset)
	end := max(s.loaded, s.log.HighWatermark(simulated))
	set := func(k offset.Key, position, value kafka.Offset) {
		if old, ok := at[k]; !ok || position > old {
			at[k], committed[k] = position, value
		}
	}
	positions := make(map[string]kafka.Offset)
	for _, b := range s.log.Batches(simulated) {
		if b.NextOffset() > end {
			break
		}
		for r, err := range b.Records(1 << 20) {
			if err != nil {
				s.t.Fatal(err)
			}
			id := b.ProducerID()
			if b.IsControl() {
				if r.Key[3] == 1 {
					for k, value := range pending[id] {
						set(k, positions[fmt.Sprint(id, k)], value)
					}
				}
				delete(pending, id)
				continue
			}
			decoded, err := codec{}.Decode(r.Key, r.Value)
			if err != nil {
				s.t.Fatal(err)
			}
			c, ok := decoded.(OffsetCommit)
			switch {
			case !ok:
			case c.Value == nil:
				delete(committed, c.Key)
				delete(at, c.Key)
				for _, keys := range pending {
					delete(keys, c.Key)
				}
			case b.IsTransactional():
				if pending[id] == nil {
					pending[id] = make(map[offset.Key]kafka.Offset)
				}
				pending[id][c.Key] = c.Value.Offset
				positions[fmt.Sprint(id, c.Key)] = b.Offset(&r)
			default:
				set(c.Key, b.Offset(&r), c.Value.Offset)
			}
		}
	}
	return committed
}
