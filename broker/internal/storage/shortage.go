package storage

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// Shortage says that a log directory refuses what would work at another time: its disk is
// full, or too many files are open. It lasts from the first write that was refused until one
// succeeds again.
type Shortage struct {
	// Dir is the path of the log directory.
	Dir string
	// Since is when the first write was refused.
	Since time.Time
	// Err is what the system said then.
	Err error
}

// Shortages returns the log directories that are short of something just now, in the order of
// the configuration.
func (m *Manager) Shortages() []Shortage {
	var all []Shortage
	for _, d := range m.dirs {
		if s := d.shortage.Load(); s != nil && d.err() == nil {
			all = append(all, *s)
		}
	}
	return all
}

// Full reports whether the disk of the log's directory has no space.
func (l *Log) Full() bool { return l.dir.full() }

// full reports whether the disk of the directory has no space.
func (d *logDir) full() bool {
	s := d.shortage.Load()
	return s != nil && vfs.Classify(s.Err) == vfs.Full
}

// heals reports whether an error is one that passes, and takes note of the shortage that is
// its cause. Of several the log tells the worst.
func (d *logDir) heals(err error) bool {
	if !vfs.Heals(err) {
		return false
	}
	d.refused.Store(true)
	now := &Shortage{Dir: d.path, Since: d.env.now(), Err: err}
	for {
		before := d.shortage.Load()
		if before != nil && vfs.Classify(before.Err) <= vfs.Classify(err) {
			return true
		}
		if before != nil {
			now.Since = before.Since
		}
		if d.shortage.CompareAndSwap(before, now) {
			break
		}
	}
	message, hint := "The disk of a log directory is full: appends, new partitions and checkpoints are refused until there is space, reads go on",
		"delete topics or records, lower retention.ms or retention.bytes, or enlarge the disk"
	if vfs.Classify(err) != vfs.Full {
		message, hint = "The system lets the broker open no more files: what needs another one in this log directory is refused until it can",
			"raise the limit of open files (ulimit -n, LimitNOFILE) and restart"
	}
	d.env.logger.Error(message, "dir", d.path, "error", err, "hint", hint) //nolint:sloglint // It is one of two constants.
	d.wakeUp()
	return true
}

// postpone hides an error that heals, where what could not be written is written later, or
// found again by the next start.
func (d *logDir) postpone(err error) error {
	if d.heals(err) {
		return nil
	}
	return err
}

// trouble takes note of an error of the directory in service: any but one that heals takes it
// offline. It gives what clients get.
func (d *logDir) trouble(err error) error {
	if !d.heals(err) {
		d.fail(err)
		return d.offline()
	}
	if vfs.Classify(err) == vfs.Full {
		return kafka.Errorf(kerr.KafkaStorageError, "the disk of log directory %s is full", d.path)
	}
	return kafka.Errorf(kerr.KafkaStorageError, "too many files are open to use log directory %s", d.path)
}

// probeInterval is how often a directory that is short of something is tried.
const probeInterval = time.Second

// probeBytes is how much space there must be for a disk not to be full any more. With less the
// next append would be refused again.
const probeBytes = 1 << 20

// probe ends the shortage when nothing was refused since the last time, and a write succeeds.
// So a node learns of it that nobody writes to.
func (d *logDir) probe() {
	s := d.shortage.Load()
	if s == nil || d.err() != nil || d.refused.Swap(false) || d.tryWrite() != nil || !d.shortage.CompareAndSwap(s, nil) {
		return
	}
	d.env.logger.Info("The log directory can be written to again", "dir", d.path, "after", d.env.now().Sub(s.Since).Round(time.Second).String())
}

// tryWrite writes a file and removes it. It is that of a checkpoint that is being written:
// should a crash leave it, the next one replaces it.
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
