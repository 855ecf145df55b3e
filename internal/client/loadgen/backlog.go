package loadgen

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Backlog describes a consumer that reads a topic from its start, beside the producers and consumers of an end-to-end
// run. When it reaches the end of a partition, it starts again. A Backlog remembers its position, so a later run on the
// same topic continues there. It must not be used by two runs at once.
type Backlog struct {
	// BytesPerSecond is the rate at which the consumer reads, unless the cluster is slower. It must be positive.
	BytesPerSecond float64 `json:"bytesPerSecond"`

	// frames holds the Fetch request of each partition, which includes the next offset.
	frames map[int32]*fetchFrame
}

// backlogReaders connects to each leader of the topic and returns a worker for each connection. The caller must call
// closeAll.
func (c *Cluster) backlogReaders(
	ctx context.Context, e *endToEnd,
) (workers []func(context.Context) error, closeAll func(), err error) {
	starts, err := listOffsets(ctx, e.topic, c.admin.ListStartOffsets)
	if err != nil {
		return nil, nil, err
	}
	conns, closeAll, err := c.connect(ctx, e.topic, len(e.topic.leaders), fetchBuffer)
	if err != nil {
		return nil, nil, err
	}
	backlog := e.options.Backlog
	earlier := backlog.frames
	backlog.frames = map[int32]*fetchFrame{}
	for i, conn := range conns {
		version := conn.Version(kmsg.NewPtrFetchRequest())
		var frames []*fetchFrame
		for _, partition := range e.topic.leaders[i].partitions {
			frame := newFetchFrame(e.topic, partition, version, starts[partition], defaultFetchBytes)
			if before, ok := earlier[partition]; ok {
				frame.offset = max(frame.offset, before.offset)
			}
			backlog.frames[partition] = frame
			frames = append(frames, frame)
		}
		workers = append(workers, func(ctx context.Context) error {
			defer conn.closeWith(ctx)()
			return preferContextError(ctx, e.readBacklog(conn, frames, backlog.BytesPerSecond/float64(len(conns))))
		})
	}
	return workers, closeAll, nil
}

// readBacklog fetches the partitions in turn and discards their records, until the run stops.
func (e *endToEnd) readBacklog(conn *Conn, frames []*fetchFrame, bytesPerSecond float64) error {
	pacer, err := newPacer()
	if err != nil {
		return err
	}
	defer pacer.close()
	for next, due := 0, e.start(); !e.run.isStopped(); next++ {
		frame := frames[next%len(frames)]
		if _, err := conn.Write(frame.encode()); err != nil {
			return err
		}
		got, err := frame.discardResponse(conn)
		if err != nil {
			return err
		}
		if e.run.phase.Load() == measuring {
			e.backlogBytes.Add(got.bytes)
		}
		due += time.Duration(float64(got.bytes) / bytesPerSecond * float64(time.Second))
		if err := pacer.sleep(due - e.run.now()); err != nil {
			return err
		}
	}
	return nil
}
