package objectstore

import (
	"crypto/rand"
	"encoding/binary"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/vfs"
)

const (
	// chunkSize is the usual size in bytes of a full chunk.
	chunkSize = 256 << 10
	// groupOverhead and chunkOverhead estimate the memory in bytes of a group and a chunk, without names and data.
	groupOverhead, chunkOverhead = 400, 80
	// maxBatchSize ends a batch, so that its objects stay below objstore.MaxUnknownSize.
	maxBatchSize = 2 << 30
)

// batch holds consecutive records of one Kafka partition.
type batch struct {
	usage
	plan   plan
	groups []*group
	byID   map[string]*group
	// records is the number of records, and largestGroup is the highest number in one group.
	records, largestGroup int
	// began is the time of the first record. deadline is zero if the batch can wait forever.
	began, deadline time.Time
	// route is the last route that was added to the plan, or was read from it in a replay.
	route route
	// spillFile is nil while all chunks are in memory.
	spillFile vfs.File

	// isReplay is true if the batch follows the plan of a previous task. unread holds the rest of that plan's routes.
	isReplay bool
	unread   []byte

	stage stage
}

// group holds the records of a batch that have the same name.
type group struct {
	// id identifies the group within its batch, and name is the key of its objects without their extensions.
	id, name string
	// index is the position in batch.groups.
	index   int
	records int
	// objects has one element for each output.
	objects []object
}

// object holds the encoded records of a future object. An object without chunks is not uploaded.
type object struct {
	schema *connect.Schema
	chunks []chunk
	// size is the total length of the chunks in bytes.
	size       int64
	isUploaded bool
}

// chunk is a sequence of records, each preceded by its length as a varint. If data is nil, it is in the spill file.
type chunk struct {
	data     []byte
	position int64
	length   int
}

// recordsOf returns the records in the data of a chunk.
func recordsOf(data []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for len(data) > 0 {
			length, n := binary.Uvarint(data)
			end := n + int(length)
			if !yield(data[n:end]) {
				return
			}
			data = data[end:]
		}
	}
}

func newBatch(topicID string, began time.Time) *batch {
	return &batch{plan: plan{TopicID: topicID}, byID: map[string]*group{}, began: began}
}

func newReplay(p *plan, outputs int) *batch {
	b := &batch{plan: *p, isReplay: true, unread: p.Routes, route: route{offset: p.Start}}
	b.index = int64(len(p.Routes))
	for i, name := range p.Names {
		b.groups = append(b.groups, &group{name: name, index: i, objects: make([]object, outputs)})
		b.index += int64(groupOverhead + len(name))
	}
	return b
}

// plannedGroup returns the group to which the plan of a replay assigns an offset. The offsets must not decrease.
func (b *batch) plannedGroup(offset int64) (*group, error) {
	if offset >= b.plan.End {
		return nil, errNeedsNewBatch
	}
	for len(b.unread) > 0 {
		next, rest, _ := readRoute(b.unread, b.route) // The routes were checked when the plan was loaded.
		if next.offset > offset {
			break
		}
		b.route, b.unread = next, rest
	}
	return b.groups[b.route.group], nil
}

// add appends a record with one entry for each object of the group. It returns the bytes of memory that this took.
func (b *batch) add(g *group, offset int64, entries []entry) int {
	before := b.memory + b.index
	if !b.isReplay {
		b.extendPlan(g, offset)
	}
	for i := range entries {
		if e := &entries[i]; e.isPresent {
			g.objects[i].schema = e.schema
			b.append(&g.objects[i], e.data)
		}
	}
	b.records++
	g.records++
	b.largestGroup = max(b.largestGroup, g.records)
	return int(b.memory + b.index - before)
}

func (b *batch) extendPlan(g *group, offset int64) {
	if b.records == 0 {
		b.plan.Start, b.route.offset = offset, offset
	}
	if g.records == 0 {
		g.index, b.byID[g.id] = len(b.groups), g
		b.groups, b.plan.Names = append(b.groups, g), append(b.plan.Names, g.name)
		b.index += int64(groupOverhead + len(g.id) + len(g.name))
	}
	if g.index != b.route.group {
		next, before := route{offset, g.index}, len(b.plan.Routes)
		b.plan.Routes, b.route = appendRoute(b.plan.Routes, b.route, next), next
		b.index += int64(len(b.plan.Routes) - before)
	}
	b.plan.End = offset + 1
}

func (b *batch) append(o *object, record []byte) {
	needed := binary.MaxVarintLen32 + len(record)
	switch last := len(o.chunks) - 1; {
	case last < 0 || o.chunks[last].data == nil:
		b.addChunk(o, needed) // Start small, because there may be thousands of objects.
	case o.chunks[last].length+needed > chunkSize:
		b.addChunk(o, max(needed, chunkSize))
	}
	c := &o.chunks[len(o.chunks)-1]
	capacity := cap(c.data)
	c.data = append(binary.AppendUvarint(c.data, uint64(len(record))), record...)
	b.memory += int64(cap(c.data) - capacity)
	o.size += int64(len(c.data) - c.length)
	c.length = len(c.data)
}

func (b *batch) addChunk(o *object, capacity int) {
	o.chunks = append(o.chunks, chunk{data: make([]byte, 0, capacity)})
	b.memory += int64(capacity)
	b.index += chunkOverhead
}

// isFull reports whether the batch must be committed before the record with the offset next.
func (b *batch) isFull(limit rotation, next int64) bool {
	if b.isReplay {
		return next >= b.plan.End
	}
	return limit.batchRecords > 0 && b.records >= limit.batchRecords ||
		limit.groupRecords > 0 && b.largestGroup >= limit.groupRecords || b.memory+b.disk >= maxBatchSize
}

// spill moves all chunks to the spill file. If it fails, the remaining chunks stay in memory.
func (b *batch) spill() error {
	if b.spillFile == nil {
		name := filepath.Join(os.TempDir(), "moldau-s3-"+rand.Text())
		file, err := vfs.Default.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		b.spillFile = file
		// Remove the name now, so that a crash leaves nothing behind. On Windows this fails, and close removes it.
		_ = vfs.Default.Remove(name)
	}
	for _, g := range b.groups {
		for _, o := range g.objects {
			for i := len(o.chunks) - 1; i >= 0; i-- {
				c := &o.chunks[i]
				if c.data == nil {
					continue
				}
				if _, err := b.spillFile.WriteAt(c.data, b.disk); err != nil {
					return err
				}
				b.memory -= int64(cap(c.data))
				c.data, c.position = nil, b.disk
				b.disk += int64(c.length)
			}
		}
	}
	return nil
}

// chunkReader calls use with the data of each chunk of an object, in order. The data is valid only during that call.
type chunkReader func(use func(data []byte) error) error

func (b *batch) reader(o *object) chunkReader {
	return func(use func([]byte) error) error {
		var buffer []byte
		for _, c := range o.chunks {
			data := c.data
			if data == nil {
				buffer = slices.Grow(buffer[:0], c.length)[:c.length]
				if _, err := b.spillFile.ReadAt(buffer, c.position); err != nil {
					return err
				}
				data = buffer
			}
			if err := use(data); err != nil {
				return err
			}
		}
		return nil
	}
}

func (b *batch) close() {
	if b.spillFile != nil {
		_ = b.spillFile.Close() // The content is no longer needed.
		_ = vfs.Default.Remove(b.spillFile.Name())
	}
}
