package records

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka/fetch"
)

// probeAfter is how long a consumer with end offsets waits for records before it checks whether any are left. The check
// is a separate Fetch request, which detects that only transaction markers and aborted records remain.
const probeAfter = 500 * time.Millisecond

// probeBytes is the size limit of the Fetch request that checks whether a partition has any visible records left. The
// broker always returns the first batch, even if it exceeds this limit.
const probeBytes = 1 << 20

// prober advances read positions past offsets that have no visible record, such as aborted transactions and batches
// emptied by compaction. It finds them with its own Fetch requests. The Kafka client skips these offsets silently, so
// the command would otherwise never notice that it has reached its end offset.
type prober struct {
	client    *kgo.Client
	topicIDs  map[string][16]byte
	isolation int8
}

// advance moves a partition's read position past transaction markers and aborted records, up to the next record or the
// end offset. It ignores fetch errors, because the main consumer gets the same errors and reports or retries them.
func (p *prober) advance(ctx context.Context, cursors *cursors, cur *cursor) {
	for !cur.done {
		leader, _, err := p.client.PartitionLeader(cur.id.Topic, cur.id.Partition)
		if err != nil || leader < 0 {
			return
		}
		request := fetch.Request{Uncommitted: p.isolation == 0}
		results, err := request.Send(ctx, p.client.Broker(int(leader)), fetch.Cursor{
			Topic: cur.id.Topic, TopicID: p.topicIDs[cur.id.Topic], Partition: cur.id.Partition, LeaderEpoch: -1,
			Position: fetch.Position{Offset: cur.next}, MaxBytes: probeBytes,
		})
		if err != nil {
			return
		}
		decoder := fetch.Decoder{MaxBatchSize: math.MaxInt32}
		chunk, err := decoder.Decode(results[0], fetch.NoEnd)
		if err != nil || len(chunk.Records) > 0 || chunk.Next.Offset <= cur.next {
			return
		}
		cursors.advance(cur, chunk.Next.Offset)
	}
}
