package segment

import (
	"errors"
	"io/fs"
	"os"
	"sort"
	"sync"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// AbortedTxn is one entry of a transaction index.
type AbortedTxn = producerstate.AbortedTxn

const txnEntrySize = producerstate.AbortedTxnSize

// errTxnIndex indicates that a transaction index entry has invalid offsets.
var errTxnIndex = errors.New("invalid offsets in a transaction index entry")

// parseTxnEntries parses the entries of a transaction index. It ignores an incomplete last entry.
func parseTxnEntries(b []byte, base kafka.Offset) (entries []AbortedTxn, err error) {
	last := base - 1
	for ; len(b) >= txnEntrySize; b = b[txnEntrySize:] {
		t, err := producerstate.ParseAbortedTxn(b)
		if err != nil {
			return entries, err
		}
		if t.LastOffset <= last || t.LastOffset <= t.FirstOffset {
			// LastOffset is the offset of the abort marker. It must increase from entry to entry and be above the
			// transaction's first offset. This check also rejects an all-zero entry left by a crash.
			return entries, errTxnIndex
		}
		last = t.LastOffset
		entries = append(entries, t)
	}
	return entries, nil
}

// txnIndex holds the aborted transactions of one segment. Most segments have none, and then there is no file.
type txnIndex struct {
	mu      sync.Mutex // mu guards the fields below. It is held while the file is read or written.
	loaded  bool
	entries []AbortedTxn // entries is in the order of the abort markers.
	inFile  int          // inFile is the number of entries that are in the file.
}

// loadTxnsLocked reads the transaction index file on first use. Entries that were appended before then are placed after
// the file's entries.
func (s *Segment) loadTxnsLocked() error {
	if s.txns.loaded {
		return nil
	}
	b, err := s.readTxnFile()
	if err != nil {
		return err
	}
	entries, err := parseTxnEntries(b, s.base)
	if err != nil {
		return &CorruptError{File: s.path(TxnIndexSuffix), Position: int64(len(entries) * txnEntrySize), Err: err}
	}
	s.txns.inFile = len(entries)
	s.txns.loaded = true
	s.txns.entries = append(entries, s.txns.entries...)
	return nil
}

func (s *Segment) readTxnFile() ([]byte, error) {
	f, err := s.open(&s.txnFile, TxnIndexSuffix, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer s.dir.handles.unpin(&s.txnFile)
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, size)
	if _, err := f.ReadAt(b, 0); err != nil && size > 0 {
		return nil, readError(f, err)
	}
	return b, nil
}

// MarkNoTxnIndex records that the segment has no .txnindex file, which avoids an attempt to open it.
func (s *Segment) MarkNoTxnIndex() {
	s.txns.mu.Lock()
	s.txns.loaded = true
	s.txns.entries = nil
	s.txns.mu.Unlock()
}

// AppendAborted adds an aborted transaction whose marker was just appended to the transaction index.
func (s *Segment) AppendAborted(t AbortedTxn) error {
	s.txns.mu.Lock()
	defer s.txns.mu.Unlock()
	err := s.loadTxnsLocked()
	s.txns.entries = append(s.txns.entries, t)
	if err == nil {
		err = s.writeTxnsLocked()
	}
	if vfs.IsTransient(err) {
		// The error is transient, so keep the aborted transaction in memory. WriteAborted writes it before the next
		// sync. If the node crashes before then, recovery rebuilds the index entry from the abort marker in the log.
		return nil
	}
	return err
}

// WriteAborted writes the entries that AppendAborted could not write because of a transient error, and reports whether
// there were any. It may be called without the log's lock.
func (s *Segment) WriteAborted() (wrote bool, err error) {
	s.txns.mu.Lock()
	defer s.txns.mu.Unlock()
	if s.txns.inFile >= len(s.txns.entries) {
		return false, nil
	}
	if err := s.loadTxnsLocked(); err != nil {
		return false, err
	}
	return true, s.writeTxnsLocked()
}

// writeTxnsLocked extends or truncates the transaction index file to match the entries in memory.
func (s *Segment) writeTxnsLocked() error {
	var b []byte
	from := min(s.txns.inFile, len(s.txns.entries))
	for _, t := range s.txns.entries[from:] {
		b = t.AppendTo(b)
	}
	f, err := s.open(&s.txnFile, TxnIndexSuffix, os.O_CREATE)
	if err != nil {
		return err
	}
	defer s.dir.handles.unpin(&s.txnFile)
	if len(b) > 0 {
		_, err = f.WriteAt(b, int64(from*txnEntrySize))
	} else {
		err = f.Truncate(int64(from * txnEntrySize))
	}
	s.txnFile.bytes.Changed(s.dir.disk)
	if err != nil {
		return err
	}
	s.txns.inFile = len(s.txns.entries)
	return nil
}

// RemoveAbortedFrom removes the aborted transactions whose marker is at or above from, so that recovery can add them
// again.
func (s *Segment) RemoveAbortedFrom(from kafka.Offset) error { return s.truncateTxns(from) }

// truncateTxns drops the transactions whose marker is at or above offset.
func (s *Segment) truncateTxns(offset kafka.Offset) error {
	s.txns.mu.Lock()
	defer s.txns.mu.Unlock()
	if err := s.loadTxnsLocked(); err != nil {
		if corrupt := (*CorruptError)(nil); !errors.As(err, &corrupt) {
			return err
		}
		// A power failure may have torn the last entry of the transaction index. Keep the valid entries before it,
		// because recovery may not scan their records and so could not rebuild them.
		b, err := s.readTxnFile()
		if err != nil {
			return err
		}
		entries, _ := parseTxnEntries(b, s.base)
		s.txns.loaded = true
		s.txns.entries = entries
		s.txns.inFile = len(entries) + 1
	}
	keep := 0
	for keep < len(s.txns.entries) && s.txns.entries[keep].LastOffset < offset {
		keep++
	}
	if keep == len(s.txns.entries) && s.txns.inFile <= keep {
		return nil
	}
	s.txns.entries = s.txns.entries[:keep:keep]
	return s.writeTxnsLocked()
}

// CollectAborted appends the aborted transactions that overlap the offset range [from, upTo) to dst. done indicates
// that later segments have no such transactions.
func (s *Segment) CollectAborted(dst []AbortedTxn, from, upTo kafka.Offset) (all []AbortedTxn, done bool, err error) {
	s.txns.mu.Lock()
	defer s.txns.mu.Unlock()
	if err := s.loadTxnsLocked(); err != nil {
		return dst, false, err
	}
	first := sort.Search(len(s.txns.entries), func(i int) bool { return s.txns.entries[i].LastOffset >= from })
	for _, t := range s.txns.entries[first:] {
		if t.FirstOffset < upTo {
			dst = append(dst, t)
		}
		if t.LastStableOffset >= upTo {
			return dst, true, nil
		}
	}
	return dst, false, nil
}

// maxAbortedWithoutScan is the number of aborted transactions above which AbortedEnd scans the batch headers to find
// the exact end offset of a fetch response. Up to this number, it is cheaper to include unneeded transactions in the
// response.
const maxAbortedWithoutScan = 64

// AbortedEnd returns the offset up to which (exclusive) a fetch response for this Slice must list aborted transactions.
// The Slice must not be empty.
//
// If there are few aborted transactions, it returns s.UpperBound. Otherwise it reads the batch headers to find the
// Slice's exact end offset. That keeps the list short: UpperBound may be a gigabyte of records past the Slice, and the
// fetch size limits do not apply to the list.
func (s *Slice) AbortedEnd() (end kafka.Offset, err error) {
	txns := &s.seg.txns
	txns.mu.Lock()
	few := txns.loaded && (len(txns.entries) <= maxAbortedWithoutScan ||
		txns.entries[len(txns.entries)-maxAbortedWithoutScan].LastOffset < s.BaseOffset)
	txns.mu.Unlock()
	limit, size := s.Position+int64(s.Size), s.seg.Size()
	if few || limit >= size {
		return s.UpperBound, nil
	}
	scan := s.seg.scan(s.seg.log.file, s.Position, size)
	defer scan.release()
	for scan.position < limit {
		h, err := scan.next()
		if err != nil {
			// At a corrupt batch header, fall back to the slice's upper bound without an error, so that the consumer
			// can still read the batches before it.
			return s.UpperBound, ignoreCorruption(err)
		}
		end = h.lastOffset + 1
	}
	return end, nil
}
