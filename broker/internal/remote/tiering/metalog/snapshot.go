package metalog

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/kafka"
)

// A snapshot file is a sequence of blocks, so that it can be read and written with little memory:
//
//	block: length uint32 | CRC-32C uint32 | payload
//
// The first payload is a snapshotHeader, and the last is empty. The others hold records that rebuild the Index. The
// file is only a cache, so a damaged or missing one costs time but loses nothing.

const (
	// Version 1 had no leader epochs.
	snapshotVersion  = 2
	snapshotInterval = 10 * time.Second
	// blockSize is the size in bytes at which a block is ended, and maxBlockSize is the limit for reading one.
	blockSize    = 64 << 10
	maxBlockSize = 16 << 20
	// minUnsaved is the number of new records that justifies a new snapshot of a small Index.
	minUnsaved = 1000
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type snapshotHeader struct {
	topicID kafka.UUID
	next    []position
}

func (h *snapshotHeader) code(c *flex.Codec) {
	version := int16(snapshotVersion)
	c.Int16(&version)
	if version < 1 || version > snapshotVersion {
		c.Fail(fmt.Errorf("unknown version %d", version))
	}
	c.UUID(&h.topicID)
	flex.Array(c, &h.next, 8, func(at *position) {
		c.Int64((*int64)(&at.offset))
		if version == 1 {
			at.epoch = kafka.NoLeaderEpoch
		} else {
			c.Int32((*int32)(&at.epoch))
		}
	})
}

// saveSnapshot writes the snapshot file if enough records have been replayed since the last one. On the last call, one
// record is enough. It writes none while a repair is pending, so that a restart notices the loss again.
func (l *Log) saveSnapshot(isLast bool) {
	l.mu.Lock()
	unsaved := l.unsaved
	isDue := isLast || unsaved >= max(minUnsaved, l.index.Len()/10)
	if unsaved == 0 || len(l.lost) > 0 || !isDue {
		l.mu.Unlock()
		return
	}
	header := snapshotHeader{topicID: l.topicID, next: slices.Clone(l.next)}
	all := map[remotemeta.Partition][]*remotemeta.Segment{}
	for p, segments := range l.index.All() {
		all[p] = slices.Clone(segments)
	}
	l.unsaved = 0
	l.mu.Unlock()

	temporary := l.opts.SnapshotPath + ".tmp"
	f, err := l.opts.FS.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err == nil {
		err = cmp.Or(writeSnapshot(io.NewOffsetWriter(f, 0), header, all), f.Sync(), f.Close())
	}
	if err == nil {
		err = l.opts.FS.Rename(temporary, l.opts.SnapshotPath)
	}
	if err != nil {
		_ = l.opts.FS.Remove(temporary) // Free the space if possible. The next snapshot replaces the file anyway.
		l.opts.Logger.Warn("Cannot save the remote log metadata, so the next start will take longer", "error", err)
	}
}

func writeSnapshot(w io.Writer, header snapshotHeader, all map[remotemeta.Partition][]*remotemeta.Segment) (err error) {
	c := flex.Encoder(nil)
	header.code(&c)
	payload := c.Buffer()
	flush := func() {
		frame := binary.BigEndian.AppendUint32(nil, uint32(len(payload)))
		for _, b := range [][]byte{binary.BigEndian.AppendUint32(frame, crc32.Checksum(payload, castagnoli)), payload} {
			if err == nil {
				_, err = w.Write(b)
			}
		}
		payload = payload[:0]
	}
	flush()
	for p, segments := range all {
		for _, s := range segments {
			if len(payload) >= blockSize {
				flush()
			}
			if s.State != remotemeta.DeleteStarted {
				payload = remotemeta.Record{Partition: p, Segment: *s}.AppendTo(payload)
				continue
			}
			// Only an update has the time of the last change, which delays the deletion.
			added := *s
			added.State = remotemeta.CopyFinished
			payload = remotemeta.Record{Partition: p, Segment: added}.AppendTo(payload)
			payload = remotemeta.Transition(p, s, s.State, s.Broker, s.UpdatedMs).AppendTo(payload)
		}
	}
	if len(payload) > 0 {
		flush()
	}
	flush()
	return err
}

func (l *Log) loadSnapshot() {
	f, err := l.opts.FS.OpenFile(l.opts.SnapshotPath, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var header snapshotHeader
	if err == nil {
		defer f.Close()
		header, err = readSnapshot(bufio.NewReader(io.NewSectionReader(f, 0, math.MaxInt64)), &l.index)
	}
	if err != nil {
		l.index.Clear()
		l.opts.Logger.Warn("Ignoring the snapshot of the remote log metadata, and reading the whole topic instead",
			"file", l.opts.SnapshotPath, "error", err)
		return
	}
	l.topicID = header.topicID
	l.next = header.next
}

func readSnapshot(r io.Reader, index *remotemeta.Index) (header snapshotHeader, err error) {
	block, err := readBlock(r, nil)
	if err != nil {
		return header, err
	}
	c := flex.Decoder(block)
	header.code(&c)
	for err = c.Err(); err == nil && len(block) > 0; {
		block, err = readBlock(r, block)
		for rest := block; err == nil && len(rest) > 0; {
			var record remotemeta.Record
			if record, rest, err = remotemeta.Decode(rest); err == nil {
				index.Apply(record)
			}
		}
	}
	return header, err
}

// readBlock returns the payload of the next block. It reuses the memory of buf.
func readBlock(r io.Reader, buf []byte) ([]byte, error) {
	var frame [8]byte
	if _, err := io.ReadFull(r, frame[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(frame[:])
	if size > maxBlockSize {
		return nil, fmt.Errorf("a block has %d bytes", size)
	}
	buf = slices.Grow(buf[:0], int(size))[:size]
	if _, err := io.ReadFull(r, buf); err != nil {
		return nil, err
	}
	if crc32.Checksum(buf, castagnoli) != binary.BigEndian.Uint32(frame[4:]) {
		return nil, errors.New("the checksum of a block is wrong")
	}
	return buf, nil
}
