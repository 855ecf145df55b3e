package storage

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// Exhaustion describes a transient condition in which a log directory rejects writes because its disk is full or too
// many files are open. It lasts from the first rejected write until a probe write succeeds.
type Exhaustion struct {
	// Dir is the path of the log directory.
	Dir string
	// Since is the time of the first rejected write.
	Since time.Time
	// Err is the error that the operating system returned.
	Err error
}

// Exhaustions returns the log directories that are currently out of disk space or file descriptors, in the order in
// which they are configured.
func (m *Manager) Exhaustions() []Exhaustion {
	var all []Exhaustion
	for _, d := range m.dirs {
		if s := atomicptr.Load(&d.exhaustion); s != nil && d.err() == nil {
			all = append(all, *s)
		}
	}
	return all
}

// IsDiskFull reports whether the disk of the log's directory is full.
func (l *Log) IsDiskFull() bool { return l.dir.isFull() }

// isFull reports whether the directory's disk is full.
func (d *logDir) isFull() bool {
	s := atomicptr.Load(&d.exhaustion)
	return s != nil && vfs.Classify(s.Err) == vfs.Full
}

// recordIfTransient reports whether err is transient, that is, whether the disk is full or too many files are open. If
// so, it stores that condition in d.exhaustion and logs it, unless the same or a more severe condition is already
// stored.
func (d *logDir) recordIfTransient(err error) bool {
	if !vfs.IsTransient(err) {
		return false
	}
	d.rejected.Store(true)
	now := &Exhaustion{Dir: d.path, Since: d.env.now(), Err: err}
	for {
		before := atomicptr.Load(&d.exhaustion)
		if before != nil && vfs.Classify(before.Err) <= vfs.Classify(err) {
			return true
		}
		if before != nil {
			now.Since = before.Since
		}
		if atomicptr.CompareAndSwap(&d.exhaustion, before, now) {
			break
		}
	}
	message := "The disk of a log directory is full. " +
		"Appends, new partitions and checkpoints are rejected until there is space. Reads continue."
	hint := "delete topics or records, lower retention.ms or retention.bytes, or enlarge the disk"
	if vfs.Classify(err) != vfs.Full {
		message = "The broker has too many open files. " +
			"Operations that need to open a file in this log directory are rejected."
		hint = "raise the limit of open files (ulimit -n, LimitNOFILE) and restart"
	}
	//nolint:sloglint // The message is one of two constants.
	d.env.logger.Error(message, "dir", d.path, "error", err, "hint", hint)
	d.wakeUp()
	return true
}

// ignoreTransient returns nil if err is a transient error, such as a full disk, and err otherwise. Use it only for
// writes that are repeated later or whose data is rebuilt at the next startup.
func (d *logDir) ignoreTransient(err error) error {
	if d.recordIfTransient(err) {
		return nil
	}
	return err
}

// handleError handles an I/O error of the directory and returns the KAFKA_STORAGE_ERROR for the client. A permanent
// error takes the directory offline.
func (d *logDir) handleError(err error) error {
	if !d.recordIfTransient(err) {
		d.fail(err)
		return d.checkOnline()
	}
	if vfs.Classify(err) == vfs.Full {
		return kafka.Errorf(kerr.KafkaStorageError, "the disk of log directory %s is full", d.path)
	}
	return kafka.Errorf(kerr.KafkaStorageError, "too many files are open to use log directory %s", d.path)
}

// probeInterval is how often a directory that is out of disk space or file descriptors is tested with a write.
const probeInterval = time.Second

// probeBytes is the free space that a disk needs to no longer count as full. With less, the next append would probably
// fail again.
const probeBytes = 1 << 20

// probe checks whether a shortage of disk space or file descriptors has ended. It marks the log directory as writable
// again if no operation has failed since the previous call and a test write succeeds. The test write is needed on a
// node without write traffic.
func (d *logDir) probe() {
	s := atomicptr.Load(&d.exhaustion)
	if s == nil || d.err() != nil || d.rejected.Swap(false) || d.tryWrite() != nil ||
		!atomicptr.CompareAndSwap(&d.exhaustion, s, nil) {
		return
	}
	d.env.logger.Info("The log directory is writable again",
		"dir", d.path, "after", d.env.now().Sub(s.Since).Round(time.Second).String())
}

// tryWrite tests whether the log directory is writable by writing and removing a probe file. The probe uses the same
// name as the temporary file of the recovery point checkpoint. If a crash leaves it behind, the next checkpoint
// overwrites it.
func (d *logDir) tryWrite() error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	name := filepath.Join(d.path, checkpoint.RecoveryPointFile+".tmp")
	f, err := d.disk.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, probeBytes), 0)
	return errors.Join(err, f.Close(), vfs.RemoveIfExists(d.disk, name))
}
