package cores

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// quorum models the active controller and the metadata log, which survives failovers.
type quorum struct {
	*process
	simulation *simulation
	core       *controller.Core
	log        []metadata.Record
	// image is the cluster metadata that results from the committed records of the metadata log.
	image   *metadata.Image
	pending []pendingResponse
}

// pendingResponse is a controller response that waits for its metadata records to be committed. The field "end" is the
// offset that the commit must reach.
type pendingResponse struct {
	end  int
	then func()
}

// failOver replaces the active controller. The new controller keeps a random prefix of the uncommitted records and
// loads its state from a snapshot.
func (q *quorum) failOver() {
	sm := q.simulation
	q.dead = true
	q.process = &process{loop: sm.loop}
	for range sm.IntN(len(q.pending) + 1) {
		q.commit()
	}
	q.log, q.pending = q.log[:q.image.Offset()+1], nil
	q.core = controller.New(controller.Options{
		ClusterID: clusterID,
		Config:    sm.config,
		NewUUID:   sm.newUUID,
		Rand:      sm.Rand,
	})
	q.core.Load(q.snapshot())
	q.execute(func(now time.Time) controller.Result {
		return q.core.Activate(now, metadata.BootstrapRecords(metadata.NewestMetadataVersion))
	}, nil)
	q.every(500*time.Millisecond, q.tick)
}

// tick runs the controller's periodic work. In a large cluster, it repeats that work while it produces records, as the
// real quorum does.
func (q *quorum) tick() {
	for again := true; again; {
		q.execute(func(now time.Time) controller.Result {
			result, _ := q.core.Tick(now)
			again = q.simulation.isLarge && len(result.Records) > 0
			return result
		}, nil)
	}
}

func (q *quorum) snapshot() *metadata.Image {
	if q.image.Offset() < 0 {
		return q.image
	}
	image, _ := q.simulation.replay(q.id, metadata.EmptyImage(), q.roundTrip(slices.Collect(q.image.Records())),
		q.image.Offset())
	return image
}

// roundTrip encodes and decodes records, as if they were written to disk and read back.
func (q *quorum) roundTrip(records []metadata.Record) (read []metadata.Record) {
	for _, r := range records {
		decoded, err := metadata.Decode(metadata.Encode(r))
		q.simulation.check(err)
		read = append(read, decoded)
	}
	return read
}

func (q *quorum) execute(operation func(now time.Time) controller.Result, respond func(response any)) {
	sm := q.simulation
	q.core.SetNextOffset(kafka.Offset(len(q.log)))
	result := operation(q.now())
	if len(result.Records) > 0 {
		sm.check(q.core.Replay(result.Records...))
		q.log = append(q.log, q.roundTrip(result.Records)...)
	}
	q.pending = append(q.pending, pendingResponse{len(q.log), func() {
		if respond != nil {
			respond(result.Response)
		}
	}})
	q.after(sm.UpTo(50*time.Millisecond), func() { q.commit().then() })
}

func (q *quorum) commit() pendingResponse {
	sm, d := q.simulation, q.pending[0]
	q.pending = q.pending[1:]
	if records := q.log[q.image.Offset()+1 : d.end]; len(records) > 0 {
		var delta *metadata.Delta
		q.image, delta = sm.replay(q.id, q.image, records, kafka.Offset(d.end-1))
		sm.onMetadataCommitted(delta)
		if !sm.isLarge { // The brokers of a large cluster poll for metadata.
			for _, b := range sm.brokers {
				q.publish(b)
			}
		}
	}
	return d
}

// publish sends the committed metadata to a broker.
func (q *quorum) publish(b *broker) {
	switch image, committed := q.image, q.log[:q.image.Offset()+1]; {
	case b.image.Offset() >= image.Offset():
	case q.simulation.isLarge:
		q.send(b.process, func() { b.adopt(image) })
	default:
		q.send(b.process, func() { b.applyCommitted(committed) })
	}
}

// callController sends a request to the active controller. done receives nil if the whole request is rejected or times
// out.
func callController[Request kmsg.Request, Response any](
	q *quorum,
	from *process,
	operation func(*controller.Core, time.Time, Request) controller.Result,
	req Request,
	done func(*Response),
) {
	req.SetVersion(req.MaxVersion())
	call(from, q.process, func(respond func(*Response)) {
		q.execute(func(now time.Time) controller.Result { return operation(q.core, now, req) }, func(response any) {
			typed, _ := response.(*Response)
			respond(typed)
		})
	}, done)
}
