package cores

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// quorum is the active controller, and the log that outlives it.
type quorum struct {
	*process
	world *world
	core  *controller.Core
	log   []metadata.Record
	// image is what is committed.
	image   *metadata.Image
	pending []decision
}

// decision waits until the log is committed up to end.
type decision struct {
	end  int
	then func()
}

// failOver has another controller take over, which has some of what was not committed, and begins with a snapshot.
func (q *quorum) failOver() {
	w := q.world
	q.dead = true
	q.process = &process{loop: w.loop}
	for range w.IntN(len(q.pending) + 1) {
		q.commit()
	}
	q.log, q.pending = q.log[:q.image.Offset()+1], nil
	q.core = controller.New(controller.Options{ClusterID: clusterID, Config: w.config, NewUUID: w.newUUID, Rand: w.Rand})
	q.core.Load(q.snapshot())
	q.decide(func(now time.Time) controller.Result {
		return q.core.Activate(now, metadata.BootstrapRecords(metadata.NewestMetadataVersion))
	}, nil)
	q.every(500*time.Millisecond, func() {
		q.decide(func(now time.Time) controller.Result {
			result, _ := q.core.Tick(now)
			return result
		}, nil)
	})
}

func (q *quorum) snapshot() *metadata.Image {
	if q.image.Offset() < 0 {
		return q.image
	}
	return q.world.replay(q.id, metadata.EmptyImage(), q.stored(slices.Collect(q.image.Records())), q.image.Offset())
}

// stored gives records as they are read from a disk.
func (q *quorum) stored(records []metadata.Record) (read []metadata.Record) {
	for _, r := range records {
		decoded, err := metadata.Decode(metadata.Encode(r))
		q.world.check(err)
		read = append(read, decoded)
	}
	return read
}

func (q *quorum) decide(operation func(now time.Time) controller.Result, respond func(response any)) {
	w := q.world
	q.core.SetNextOffset(kafka.Offset(len(q.log)))
	result := operation(q.now())
	if len(result.Records) > 0 {
		w.check(q.core.Replay(result.Records...))
		q.log = append(q.log, q.stored(result.Records)...)
	}
	q.pending = append(q.pending, decision{len(q.log), func() {
		if respond != nil {
			respond(result.Response)
		}
	}})
	q.after(w.UpTo(50*time.Millisecond), func() { q.commit().then() })
}

func (q *quorum) commit() decision {
	w, d := q.world, q.pending[0]
	q.pending = q.pending[1:]
	if records := q.log[q.image.Offset()+1 : d.end]; len(records) > 0 {
		before := q.image
		q.image = w.replay(q.id, before, records, kafka.Offset(d.end-1))
		w.metadataCommitted(before)
		for _, b := range w.brokers {
			q.publish(b)
		}
	}
	return d
}

// publish lets a broker have what is committed now.
func (q *quorum) publish(b *broker) {
	if committed := q.log[:q.image.Offset()+1]; b.image.Offset() < q.image.Offset() {
		q.send(b.process, func() { b.follow(committed) })
	}
}

// ask sends a request to the active controller; done gets nil if that is refused as a whole, or not answered.
func ask[Request kmsg.Request, Response any](
	q *quorum, from *process, operation func(*controller.Core, time.Time, Request) controller.Result, req Request, done func(*Response),
) {
	req.SetVersion(req.MaxVersion())
	call(from, q.process, func(answer func(*Response)) {
		q.decide(func(now time.Time) controller.Result { return operation(q.core, now, req) }, func(response any) {
			typed, _ := response.(*Response)
			answer(typed)
		})
	}, done)
}
