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

// errTxnIndex says that an entry makes no sense.
var errTxnIndex = errors.New("impossible entry of a transaction index")

// parseTxnEntries reads whole entries; a torn last one is left out.
func parseTxnEntries(b []byte, base kafka.Offset) (entries []AbortedTxn, err error) {
	last := base - 1
	for ; len(b) >= txnEntrySize; b = b[txnEntrySize:] {
		t, err := producerstate.ParseAbortedTxn(b)
		if err != nil {
			return entries, err
		}
		if t.LastOffset <= last || t.LastOffset <= t.FirstOffset { // Also an entry of zeros.
			return entries, errTxnIndex
		}
		last = t.LastOffset
		entries = append(entries, t)
	}
	return entries, nil
}

// txnIndex is the aborted transactions of one segment. Most segments have none,
// and then no file.
type txnIndex struct {
	mu      sync.Mutex // Guards the fields below; held while the file is read the first time.
	loaded  bool
	entries []AbortedTxn // In the order of their markers.
	inFile  int          // The file holds that many of them.
}

// loadTxnsLocked reads the file once. Entries that came before follow those of the file.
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
	s.txns.inFile, s.txns.loaded = len(entries), true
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

// NoTxnIndex tells the segment that it has no .txnindex file, which spares
// looking for one.
func (s *Segment) NoTxnIndex() {
	s.txns.mu.Lock()
	s.txns.loaded, s.txns.entries = true, nil
	s.txns.mu.Unlock()
}

// AppendAborted adds a transaction whose marker was just appended.
func (s *Segment) AppendAborted(t AbortedTxn) error {
	s.txns.mu.Lock()
	defer s.txns.mu.Unlock()
	err := s.loadTxnsLocked()
	s.txns.entries = append(s.txns.entries, t)
	if err == nil {
		err = s.writeTxnsLocked()
	}
	if vfs.Heals(err) {
		// The marker is in the log by now. The entry in memory is enough until the log is
		// synced, since a recovery would find the transaction. See WriteAborted.
		return nil
	}
	return err
}

// WriteAborted writes what an error has kept AppendAborted from writing, and reports whether
// there was anything. It may be called without the log's lock.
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

// writeTxnsLocked brings the file to what the entries are.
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

// ForgetAborted forgets the aborted transactions whose marker is at or above
// from, before a recovery finds them again.
func (s *Segment) ForgetAborted(from kafka.Offset) error { return s.truncateTxns(from) }

// truncateTxns drops the transactions whose marker is at or above offset.
func (s *Segment) truncateTxns(offset kafka.Offset) error {
	s.txns.mu.Lock()
	defer s.txns.mu.Unlock()
	if err := s.loadTxnsLocked(); err != nil {
		if corrupt := (*CorruptError)(nil); !errors.As(err, &corrupt) {
			return err
		}
		// A power failure tears the last entry. Those before may be of records that nobody
		// reads again.
		b, err := s.readTxnFile()
		if err != nil {
			return err
		}
		entries, _ := parseTxnEntries(b, s.base)
		s.txns.loaded, s.txns.entries, s.txns.inFile = true, entries, len(entries)+1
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

// Aborted appends to dst the aborted transactions that overlap the offsets from
// from to upTo, exclusive. done says that later segments hold no others.
func (s *Segment) Aborted(dst []AbortedTxn, from, upTo kafka.Offset) (all []AbortedTxn, done bool, err error) {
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

// fewAborted is how many aborted transactions cost less in a response than to look where its records end.
const fewAborted = 64

// AbortedEnd returns the offset up to which the reader of a range, which is not empty, is told of aborted
// transactions. UpperBound may be a gigabyte away, and no limit of a fetch counts them: where there may be
// many, it reads the headers of the range.
func (s *Slice) AbortedEnd() (end kafka.Offset, err error) {
	txns := &s.seg.txns
	txns.mu.Lock()
	few := txns.loaded && (len(txns.entries) <= fewAborted || txns.entries[len(txns.entries)-fewAborted].LastOffset < s.BaseOffset)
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
			return s.UpperBound, onlyIO(err) // What lies before damage can be read.
		}
		end = h.lastOffset + 1
	}
	return end, nil
}
