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
	"moldau.dev/moldau/broker/internal/group/consumer"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// consumerRig runs a shard as the runtime does, but step by step: the test says when time passes and
// what becomes of records.
type consumerRig struct {
	*Shard
	now    time.Time
	broker *config.Broker
	image  *metadata.Image
	ids    int
	// stored is what is committed, pending what is decided beyond that.
	stored  []Record
	pending []decided
	queries []*consumer.Query
	// errors is the log, which has the panics that were contained.
	errors strings.Builder
}

type decided struct {
	result
	// from and to are positions in the journal.
	from, to int
	done     func(error)
}

func newConsumerRig(settings map[string]string) *consumerRig {
	r := &consumerRig{now: time.Unix(1_000_000, 0), image: metadata.EmptyImage()}
	r.configure(settings)
	r.load()
	return r
}

func (r *consumerRig) configure(more map[string]string) {
	settings := map[string]string{
		"process.roles": "broker,controller", "node.id": "1", "controller.listener.names": "CONTROLLER", "log.dir": "/d",
		"controller.quorum.bootstrap.servers": "localhost:9093", "listeners": "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
	}
	maps.Copy(settings, more)
	static, _, err := config.Load(config.Sources{Properties: settings})
	invariant.Assert(err == nil, "%v", err)
	r.broker = static.Broker
}

func (r *consumerRig) nextID() string {
	r.ids++
	return fmt.Sprint(r.ids)
}

// replayed returns a shard that has read these records from their bytes.
func (r *consumerRig) replayed(records []Record) *Shard {
	log := slog.New(slog.NewTextHandler(&r.errors, &slog.HandlerOptions{Level: slog.LevelError}))
	s := newShard(func() Config { return ConfigOf(r.broker) }, log, coordinator.Env{Journal: &coordinator.Journal{}, Timers: &coordinator.Timers{}}, r.nextID)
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

func (r *consumerRig) load() { r.Shard = r.replayed(r.stored) }

// failover returns the log to a new coordinator, with that many of the pending decisions.
func (r *consumerRig) failover(surviving int) {
	for _, d := range r.pending[:surviving] {
		r.stored = append(r.stored, d.Records...)
	}
	r.finish(0, len(r.pending), kerr.NotCoordinator)
	r.Unloaded(r.now, kerr.NotCoordinator)
	r.load()
}

// compacted returns the log without those records that have a successor and that drop chooses.
func (r *consumerRig) compacted(drop func() bool) (kept []Record) {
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

func (r *consumerRig) submit(res result, err error, done func(error)) {
	if err != nil || res.Soft {
		done(err)
		return
	}
	from := r.journal.End()
	for _, record := range res.Records {
		r.Replay(0, coordinator.NoProducer, record)
	}
	r.pending = append(r.pending, decided{res, from, r.journal.End(), done})
}

// store commits the first n pending decisions.
func (r *consumerRig) store(n int) {
	for _, d := range r.pending[:n] {
		r.stored = append(r.stored, d.Records...)
		r.journal.Commit(d.to)
	}
	r.finish(0, n, nil)
}

func (r *consumerRig) storeAll() { r.store(len(r.pending)) }

// takeBack fails the pending decisions from one on.
func (r *consumerRig) takeBack(from int) {
	if from < len(r.pending) {
		r.journal.Rollback(r.pending[from].from)
		r.finish(from, len(r.pending), kerr.CoordinatorNotAvailable)
	}
}

func (r *consumerRig) finish(from, end int, err error) {
	over := slices.Clone(r.pending[from:end])
	r.pending = slices.Delete(r.pending, from, end)
	for _, d := range over {
		if d.Done != nil {
			d.Done(r.now, err)
		}
		d.done(err)
	}
}

func (r *consumerRig) advance(by time.Duration) {
	end := r.now.Add(by)
	for at, ok := r.timers.Next(); ok && !at.After(end); at, ok = r.timers.Next() {
		r.now = at
		key, _ := r.timers.Pop(at)
		r.submit(r.Expire(at, key), nil, func(err error) {
			if err != nil && !r.timers.Armed(key) {
				r.timers.Set(key, r.now, time.Second)
			}
		})
	}
	r.now = end
}

func (r *consumerRig) follow(records ...metadata.Record) {
	var delta *metadata.Delta
	delta, r.image = coordinatortest.Changed(r.image, records...)
	r.submit(r.Follow(r.now, delta.Topics(), r.image), nil, func(error) {})
}

// idOfName is a topic id that tells the name.
func idOfName(name string) (id kafka.UUID) {
	copy(id[:], name)
	return id
}

func nameOfID(id kafka.UUID) string { return strings.TrimRight(string(id[:]), "\x00") }

// topic creates or widens a topic, or with 0 partitions deletes it.
func (r *consumerRig) topic(name string, id kafka.UUID, partitions int) {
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
		records = append(records, &metadata.PartitionRecord{PartitionID: int32(p), TopicID: id, Replicas: []kafka.NodeID{1}, ISR: []kafka.NodeID{1}, Leader: 1})
	}
	r.follow(records...)
}

// resolve does the work of the background threads, for clients that may not know of secrets.
func (r *consumerRig) resolve() {
	for _, q := range r.queries {
		q.Resolve(func(topic string) bool { return !strings.Contains(topic, "secret") }, func() bool { return false })
		res, err := r.resolved(r.now, q)
		r.submit(res, err, func(error) {})
	}
	r.queries = nil
}

// ask serves a request, and calls answer once: now or later.
func (r *consumerRig) ask(clientID string, req kmsg.Request, answer func(kmsg.Response)) {
	reply := func(resp kmsg.Response) {
		if first := answer; first != nil {
			answer = nil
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
			if reply(resp); query != nil {
				r.queries = append(r.queries, query)
			}
		}
	})
}
