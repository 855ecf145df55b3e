package offline

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"

	"moldau.dev/moldau/broker/internal/api/topics"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// countCoordinators finds out how many partitions __consumer_offsets or __transaction_state had.
// The number decides where a group's offsets are, and the highest directory does not tell it, if
// that was on a disk that is lost. But each id in the records must lead to the partition that
// it is in.
func (a *Adoption) countCoordinators(ctx context.Context, t *AdoptedTopic) error {
	least := int32(1)
	where := map[string]int32{}
	for p, c := range t.folders {
		least = max(least, p+1)
		ids, err := coordinatedIDs(a.fs, c)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		for _, id := range ids {
			where[id] = p
		}
	}
	counts := []int32{max(least, topics.Describe(a.static, t.Name).NumPartitions)} // The likeliest first.
	for n := range int32(maxMissingPartitions) {
		counts = append(counts, least+n)
	}
	most := -1
	for _, n := range counts {
		right := 0
		for id, p := range where {
			if kafka.CoordinatorPartition(id, n) == p {
				right++
			}
		}
		if right > most {
			t.Partitions, most = n, right
		}
		if right == len(where) {
			break
		}
	}
	return nil
}

// coordinatedIDs returns the ids of groups, or transactions, that the first records of a partition
// are about.
func coordinatedIDs(fsys vfs.FS, c storage.Content) ([]string, error) {
	const enough, enoughIDs = 1 << 20, 20
	if c.Bytes == 0 {
		return nil, nil
	}
	f, err := fsys.OpenFile(filepath.Join(c.Path, segment.FileName(c.LogStartOffset, segment.LogSuffix)), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	rest := make([]byte, min(c.Bytes, enough))
	n, err := f.ReadAt(rest, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	var ids []string
	rest = rest[:n]
	for len(ids) < enoughIDs {
		var b record.Batch
		if b, rest, err = record.Read(rest); err != nil {
			break // The end, or damage, which a start will find.
		}
		if b.Check() != nil || b.IsControl() {
			continue
		}
		for r, err := range b.Records(enough) {
			if id, ok := coordinatedID(r.Key); ok && err == nil {
				ids = append(ids, id)
			}
		}
	}
	return ids, nil
}

// coordinatedID reads the id in a key: all begin with a version and the id.
func coordinatedID(key []byte) (string, bool) {
	const head = 2 + 2
	if len(key) < head {
		return "", false
	}
	n := int(binary.BigEndian.Uint16(key[2:]))
	if n > len(key)-head {
		return "", false
	}
	return string(key[head : head+n]), true
}
