package browse

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"slices"
	"sort"
	"sync"

	"github.com/cespare/xxhash/v2"
)

const (
	// indexSize bounds an index, in bytes: it is enough for 32 million records.
	indexSize = 64 << 20
	// blockSize is how many bytes of records one filter stands for, and so what a hit costs.
	blockSize = 2 << 20
	// With 16 bits and 6 probes for each key, one block in a thousand is read in vain.
	bitsPerKey, probes = 16, 6
)

// Index has Bloom filters of the keys in stretches of partitions that a search has read, so that
// the next search, for whichever key, reads only those that may have it. Below the high watermark
// records only go, so a filter stays true, but for an unclean election: therefore it counts for one
// leader epoch. At its bound the index forgets other topics, and then learns no more.
//
// The zero value is empty; it is safe for concurrent use.
type Index struct {
	mu   sync.Mutex // Guards the fields below.
	logs map[logID]*indexedLog
	size int
}

type logID struct {
	TopicID   [16]byte
	Partition int32
}

type indexedLog struct {
	LeaderEpoch int32
	// Blocks are in order, and do not overlap.
	Blocks []block
}

// block has all keys of the offsets from Start to End, and perhaps more.
type block struct {
	Start, End int64
	Filter     []byte
}

func (b *block) size() int { return len(b.Filter) + 64 }

// bit is that of a key's nth probe (Kirsch and Mitzenmacher).
func (b *block) bit(hash uint64, n uint32) (*byte, byte) {
	i := uint64(uint32(hash)+n*uint32(hash>>32)) * uint64(8*len(b.Filter)) >> 32
	return &b.Filter[i/8], 1 << (i % 8)
}

func (b *block) mayHave(hash uint64) bool {
	for n := range uint32(probes) {
		if at, mask := b.bit(hash, n); *at&mask == 0 {
			return false
		}
	}
	return true
}

// keyRun is a block in the making.
type keyRun struct {
	start, end int64
	hashes     []uint64
	size       int
}

func (r *keyRun) extend(from, to int64) {
	if from != r.end {
		*r = keyRun{start: from, hashes: r.hashes[:0]}
	}
	r.end = to
}

func (r *keyRun) add(key []byte, size int) {
	if r.size += size; key != nil {
		r.hashes = append(r.hashes, xxhash.Sum64(key))
	}
}

// isFull also keeps the runs of all partitions of a reader within about 2 MiB.
func (r *keyRun) isFull(partitions int) bool {
	return r.size >= blockSize || len(r.hashes) >= 64 && len(r.hashes)*partitions >= 1<<18
}

// skip moves partitions over the blocks that do not have a key.
func (x *Index) skip(partitions []*partition, key []byte) {
	hash := xxhash.Sum64(key)
	for _, p := range partitions {
		if next := min(x.candidate(p, hash), p.end); next > p.next {
			x.seal(p)
			p.next = next
		}
	}
}

func (x *Index) candidate(p *partition, hash uint64) int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	next, log := p.next, x.logs[logID{p.topicID, p.id.Partition}]
	if log == nil || log.LeaderEpoch != p.leaderEpoch {
		return next
	}
	for _, b := range log.Blocks[log.after(next):] {
		if b.Start > next || b.mayHave(hash) {
			break
		}
		next = b.End
	}
	return next
}

// after returns the index of the first block that ends after an offset.
func (l *indexedLog) after(offset int64) int {
	return sort.Search(len(l.Blocks), func(i int) bool { return l.Blocks[i].End > offset })
}

// seal makes a block of a partition's run, and begins the next.
func (x *Index) seal(p *partition) {
	run := p.keys
	p.keys = keyRun{start: run.end, end: run.end, hashes: run.hashes[:0]}
	if run.start == run.end || p.topicID == [16]byte{} { // Before Kafka 2.8 a topic cannot be told from its successor.
		return
	}
	b := block{run.start, run.end, make([]byte, 8+len(run.hashes)*bitsPerKey/8)}
	for _, hash := range run.hashes {
		for n := range uint32(probes) {
			at, mask := b.bit(hash, n)
			*at |= mask
		}
	}
	x.add(logID{p.topicID, p.id.Partition}, p.leaderEpoch, p.start, b)
}

// add fills the gaps that a block covers, and drops what lies before the start of the log.
func (x *Index) add(id logID, leaderEpoch int32, logStartOffset int64, b block) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.logs == nil {
		x.logs = map[logID]*indexedLog{}
	}
	if log := x.logs[id]; log == nil || log.LeaderEpoch != leaderEpoch {
		x.forgetLocked(id)
		x.logs[id] = &indexedLog{LeaderEpoch: leaderEpoch}
	}
	log := x.logs[id]
	x.dropLocked(log, log.after(logStartOffset))
	for other := range x.logs {
		if x.size < indexSize {
			break
		}
		if other.TopicID != id.TopicID {
			x.forgetLocked(other)
		}
	}
	for i := log.after(b.Start); b.Start < b.End && x.size < indexSize; i++ {
		gap := b
		if i < len(log.Blocks) {
			gap.End = min(b.End, log.Blocks[i].Start)
		}
		if gap.Start < gap.End {
			log.Blocks, x.size = slices.Insert(log.Blocks, i, gap), x.size+gap.size()
		}
		b.Start = log.Blocks[i].End
	}
}

func (x *Index) forgetLocked(id logID) {
	if log := x.logs[id]; log != nil {
		x.dropLocked(log, len(log.Blocks))
		delete(x.logs, id)
	}
}

func (x *Index) dropLocked(log *indexedLog, n int) {
	for _, b := range log.Blocks[:n] {
		x.size -= b.size()
	}
	log.Blocks = slices.Delete(log.Blocks, 0, n)
}

// MarshalBinary returns the index for a cache: in gob, with its XXH64 behind it.
func (x *Index) MarshalBinary() ([]byte, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	var out bytes.Buffer
	err := gob.NewEncoder(&out).Encode(x.logs)
	return binary.BigEndian.AppendUint64(out.Bytes(), xxhash.Sum64(out.Bytes())), err
}

// UnmarshalBinary adds what MarshalBinary gave; nothing if that is damaged.
func (x *Index) UnmarshalBinary(data []byte) error {
	end := len(data) - 8
	if end < 0 || binary.BigEndian.Uint64(data[end:]) != xxhash.Sum64(data[:end]) {
		return errors.New("the index of keys is damaged")
	}
	var logs map[logID]*indexedLog
	if err := gob.NewDecoder(bytes.NewReader(data[:end])).Decode(&logs); err != nil {
		return err
	}
	for id, log := range logs {
		for _, b := range log.Blocks {
			x.add(id, log.LeaderEpoch, 0, b)
		}
	}
	return nil
}
