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

// inferPartitionCount determines how many partitions __consumer_offsets or __transaction_state had. The count decides
// which partition holds a group's offsets. The highest partition directory does not reveal it, because higher
// partitions may have been on a lost disk. The function therefore chooses the count under which the most group or
// transactional IDs hash to the partition in which they were found.
func (a *Adoption) inferPartitionCount(ctx context.Context, t *AdoptedTopic) error {
	minCount := int32(1)
	partitionOf := map[string]int32{}
	for p, c := range t.partitionDirs {
		minCount = max(minCount, p+1)
		ids, err := sampleCoordinatorIDs(a.fs, c)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		for _, id := range ids {
			partitionOf[id] = p
		}
	}
	// Try the configured partition count of the internal topic first, because it is the most likely.
	counts := []int32{max(minCount, topics.DefaultSettings(a.static, t.Name).NumPartitions)}
	for n := range int32(maxMissingPartitions) {
		counts = append(counts, minCount+n)
	}
	bestMatches := -1
	for _, n := range counts {
		matches := 0
		for id, p := range partitionOf {
			if kafka.CoordinatorPartition(id, n) == p {
				matches++
			}
		}
		if matches > bestMatches {
			t.Partitions = n
			bestMatches = matches
		}
		if matches == len(partitionOf) {
			break
		}
	}
	return nil
}

// sampleCoordinatorIDs returns the group IDs or transactional IDs in the first records of a partition.
func sampleCoordinatorIDs(fsys vfs.FS, c storage.Content) ([]string, error) {
	const maxBytes, maxIDs = 1 << 20, 20
	if c.Bytes == 0 {
		return nil, nil
	}
	f, err := fsys.OpenFile(filepath.Join(c.Path, segment.FileName(c.LogStartOffset, segment.LogSuffix)), os.O_RDONLY,
		0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	remaining := make([]byte, min(c.Bytes, maxBytes))
	n, err := f.ReadAt(remaining, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	var ids []string
	remaining = remaining[:n]
	for len(ids) < maxIDs {
		var b record.Batch
		if b, remaining, err = record.Read(remaining); err != nil {
			// Stop sampling IDs at the end of the bytes read or at a corrupt batch. The broker handles corruption when
			// it recovers the log.
			break
		}
		if b.Check() != nil || b.IsControl() {
			continue
		}
		for r, err := range b.Records(maxBytes) {
			if id, ok := parseCoordinatorID(r.Key); ok && err == nil {
				ids = append(ids, id)
			}
		}
	}
	return ids, nil
}

// parseCoordinatorID returns the group ID or transactional ID in a record key. Every key starts with a version,
// followed by that ID.
func parseCoordinatorID(key []byte) (string, bool) {
	const headerSize = 2 + 2
	if len(key) < headerSize {
		return "", false
	}
	n := int(binary.BigEndian.Uint16(key[2:]))
	if n > len(key)-headerSize {
		return "", false
	}
	return string(key[headerSize : headerSize+n]), true
}
