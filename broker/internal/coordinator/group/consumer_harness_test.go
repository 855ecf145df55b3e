package group

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/coordinatortest"
	"moldau.dev/moldau/broker/internal/coordinator/group/consumer"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// consumerHarness runs the state machine of one __consumer_offsets partition step by step, in place of the coordinator
// runtime. The test controls the clock and decides whether records are committed.
type consumerHarness struct {
	*Shard
	now    time.Time
	broker *config.Broker
	image  *metadata.Image
	ids    int
	// stored holds the committed log records. pending holds the operations whose records are not committed yet.
	stored  []Record
	pending []pendingResult
	queries []*consumer.Query
	// errors collects the shard's error log, which includes recovered panics.
	errors strings.Builder
}

type pendingResult struct {
	result
	// from and to are the positions in the undo journal before and after the operation changed the state.
	from, to int
	done     func(error)
}

func newConsumerHarness(settings map[string]string) *consumerHarness {
	r := &consumerHarness{now: time.Unix(1_000_000, 0), image: metadata.EmptyImage()}
	r.configure(settings)
	r.load()
	return r
}

func (r *consumerHarness) configure(more map[string]string) {
	settings := map[string]string{
		"process.roles":                       "broker,controller",
		"node.id":                             "1",
		"controller.listener.names":           "CONTROLLER",
		"log.dir":                             "/d",
		"controller.quorum.bootstrap.servers": "localhost:9093",
		"listeners":                           "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
	}
	maps.Copy(settings, more)
	static, _, err := config.Load(config.Sources{Properties: settings})
	invariant.Assert(err == nil, "%v", err)
	r.broker = static.Broker
}

func (r *consumerHarness) nextID() string {
	r.ids++
	return fmt.Sprint(r.ids)
}

// replayIntoNewShard returns a new shard that has replayed the records after an encoding round trip.
func (r *consumerHarness) replayIntoNewShard(records []Record) *Shard {
	log := slog.New(slog.NewTextHandler(&r.errors, &slog.HandlerOptions{Level: slog.LevelError}))
	s := newShard(func() Config { return ConfigOf(r.broker) }, log,
		coordinator.Env{Journal: &coordinator.Journal{}, Timers: &coordinator.Timers{}}, r.nextID)
	s.newMemberID = r.nextID
	for _, record := range records {
		read, err := codec{}.Decode(codec{}.Encode(record))
		invariant.Assert(err == nil, "%v", err)
		s.Replay(0, coordinator.NoProducer, read)
	}
	s.journal.Commit(s.journal.End())
	s.Loaded(r.now)
	s.Follow(r.now, nil, r.image)
	return s
}

func (r *consumerHarness) load() { r.Shard = r.replayIntoNewShard(r.stored) }

// failover simulates a coordinator failover by reloading the log. surviving is the number of uncommitted operations,
// oldest first, whose records reach the new coordinator.
func (r *consumerHarness) failover(surviving int) {
	for _, d := range r.pending[:surviving] {
		r.stored = append(r.stored, d.Records...)
	}
	r.finish(0, len(r.pending), kerr.NotCoordinator)
	r.Unloaded(r.now, kerr.NotCoordinator)
	r.load()
}

// compacted returns a partly compacted copy of the log. It calls drop to decide whether to remove a record that a later
// record with the same key supersedes.
func (r *consumerHarness) compacted(drop func() bool) (kept []Record) {
	seen, dropping := map[string]bool{}, map[string]bool{}
	for _, record := range slices.Backward(r.stored) {
		key, _ := codec{}.Encode(record)
		if k := string(key); seen[k] && (dropping[k] || drop()) {
			dropping[k] = true
			continue
		}
		seen[string(key)], kept = true, append(kept, record)
	}
	slices.Reverse(kept)
	return kept
}

func (r *consumerHarness) submit(res result, err error, done func(error)) {
	if err != nil || res.Soft {
		done(err)
		return
	}
	from := r.journal.End()
	for _, record := range res.Records {
		r.Replay(0, coordinator.NoProducer, record)
	}
	r.pending = append(r.pending, pendingResult{res, from, r.journal.End(), done})
}

// store commits the records of the n oldest uncommitted operations.
func (r *consumerHarness) store(n int) {
	for _, d := range r.pending[:n] {
		r.stored = append(r.stored, d.Records...)
		r.journal.Commit(d.to)
	}
	r.finish(0, n, nil)
}

func (r *consumerHarness) storeAll() { r.store(len(r.pending)) }

// rollBack simulates a failed write. It undoes the uncommitted operations in r.pending[from:] and fails them with
// COORDINATOR_NOT_AVAILABLE.
func (r *consumerHarness) rollBack(from int) {
	if from < len(r.pending) {
		r.journal.Rollback(r.pending[from].from)
		r.finish(from, len(r.pending), kerr.CoordinatorNotAvailable)
	}
}

func (r *consumerHarness) finish(from, end int, err error) {
	over := slices.Clone(r.pending[from:end])
	r.pending = slices.Delete(r.pending, from, end)
	for _, d := range over {
		if d.Done != nil {
			d.Done(r.now, err)
		}
		d.done(err)
	}
}

func (r *consumerHarness) advance(by time.Duration) {
	end := r.now.Add(by)
	for at, ok := r.timers.Next(); ok && !at.After(end); at, ok = r.timers.Next() {
		r.now = at
		key, _ := r.timers.Pop(at)
		r.submit(r.Expire(at, key), nil, func(err error) {
			if err != nil && !r.timers.IsArmed(key) {
				r.timers.Set(key, r.now, time.Second)
			}
		})
	}
	r.now = end
}

func (r *consumerHarness) follow(records ...metadata.Record) {
	var delta *metadata.Delta
	delta, r.image = coordinatortest.ApplyRecords(r.image, records...)
	r.submit(r.Follow(r.now, delta.Topics(), r.image), nil, func(error) {})
}

// idOfName returns a topic ID that encodes the topic name.
func idOfName(name string) (id kafka.UUID) {
	copy(id[:], name)
	return id
}

func nameOfID(id kafka.UUID) string { return strings.TrimRight(string(id[:]), "\x00") }

// topic creates a topic or adds partitions to it. A partition count of 0 deletes the topic.
func (r *consumerHarness) topic(name string, id kafka.UUID, partitions int) {
	var records []metadata.Record
	from := 0
	switch t := r.image.Topic(name); {
	case t == nil:
		records = append(records, &metadata.TopicRecord{Name: name, TopicID: id})
	case partitions == 0:
		records = append(records, &metadata.RemoveTopicRecord{TopicID: id})
	default:
		from = t.NumPartitions()
	}
	for p := from; p < partitions; p++ {
		records = append(records, &metadata.PartitionRecord{
			PartitionID: int32(p),
			TopicID:     id,
			Replicas:    []kafka.NodeID{1},
			ISR:         []kafka.NodeID{1},
			Leader:      1,
		})
	}
	r.follow(records...)
}

// resolve matches the pending regular expression subscriptions against the topic names. It treats topics whose name
// contains "secret" as unauthorized.
func (r *consumerHarness) resolve() {
	for _, q := range r.queries {
		q.Resolve(func(topic string) bool { return !strings.Contains(topic, "secret") }, func() bool { return false })
		res, err := r.storeResolvedRegex(r.now, q)
		r.submit(res, err, func(error) {})
	}
	r.queries = nil
}

// request handles a request and calls onResponse once, possibly later.
func (r *consumerHarness) request(clientID string, req kmsg.Request, onResponse func(kmsg.Response)) {
	reply := func(resp kmsg.Response) {
		if first := onResponse; first != nil {
			onResponse = nil
			resp.SetVersion(req.GetVersion())
			first(resp)
		}
	}
	client, resp := Client{ID: clientID, Host: "/127.0.0.1"}, req.ResponseKind()
	var res result
	var err error
	var query *consumer.Query
	switch req := req.(type) {
	case *kmsg.ConsumerGroupHeartbeatRequest:
		res, err = r.decide(func() error {
			h, err := consumer.NewHeartbeat(client, req, r.broker.GroupConsumerAssignors)
			if err == nil {
				query, err = r.consumerHeartbeat(r.now, h, resp.(*kmsg.ConsumerGroupHeartbeatResponse))
			}
			return err
		})
	case *kmsg.JoinGroupRequest:
		resp = nil
		res, err = r.joinGroup(r.now, client, req, func(resp *kmsg.JoinGroupResponse) { reply(resp) })
	case *kmsg.SyncGroupRequest:
		resp = nil
		res, err = r.syncGroup(r.now, req, func(resp *kmsg.SyncGroupResponse) { reply(resp) })
	case *kmsg.HeartbeatRequest:
		res, err = r.heartbeat(r.now, req)
	case *kmsg.LeaveGroupRequest:
		resp.(*kmsg.LeaveGroupResponse).Members, res, err = r.leaveGroup(r.now, req.Group, req.Members)
	case *kmsg.DeleteGroupsRequest:
		resp.(*kmsg.DeleteGroupsResponse).Groups, res = r.deleteGroups(req.Groups)
	}
	r.submit(res, err, func(err error) {
		switch {
		case err != nil:
			reply(protocol.ErrorResponse(req, err))
		case resp != nil:
			reply(resp)
			if query != nil {
				r.queries = append(r.queries, query)
			}
		}
	})
}
