package moldautest

import (
	"errors"
	"sync"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// errKilled is the error of all file operations of a broker that was killed.
var errKilled = errors.New("the test has killed this broker")

// disk is a broker's storage. It persists across restarts of the broker.
type disk struct {
	dir string // dir is the value of log.dirs.

	mu sync.Mutex // mu guards the fields below.
	// mem is the in-memory file system, or nil with WithTempDir. A power failure replaces it.
	mem *memfs.FS
	// faulty wraps the broker's file system to inject faults. It is replaced at each start of the broker.
	faulty *faultfs.FS
	// noSync is the injected fault while FailSync is in effect, and nil otherwise.
	noSync *faultfs.Injected
	// syncFailed reports whether FailSync was in effect at any time during the current run of the broker.
	syncFailed bool
}

func newDisk(t testing.TB, tempDir bool) *disk {
	t.Helper()
	if tempDir {
		return &disk{dir: t.TempDir(), faulty: faultfs.New(vfs.Default)}
	}
	mem := memfs.New()
	return &disk{dir: "/kafka", mem: mem, faulty: faultfs.New(mem)}
}

// fileSystem returns the file system for the next run of the broker.
func (d *disk) fileSystem() vfs.FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncFailed = d.noSync != nil
	return d.faulty
}

// detach blocks new file operations until the caller calls release. After that, they fail until the broker is
// restarted. An operation that started before detach returned may still succeed. The data on the disk is kept.
func (d *disk) detach() (release func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	released := make(chan struct{})
	// Set the hook before the fault, so that no operation fails without blocking first.
	d.faulty.SetHook(func(faultfs.Op) { <-released })
	d.faulty.Inject(faultfs.Fault{Err: errKilled})
	return func() { close(released) }
}

// dropUnsynced discards all data that was not synced. The disk must be detached.
func (d *disk) dropUnsynced() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mem = d.mem.CrashClone(memfs.CrashOptions{})
}

// attach creates a new fault-injecting file system for the broker's next start, and re-applies FailSync if it is in
// effect.
func (d *disk) attach() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faulty = faultfs.New(vfs.Default)
	if d.mem != nil {
		d.faulty = faultfs.New(d.mem)
	}
	if d.noSync != nil {
		d.noSync = d.faulty.Inject(failedSync)
	}
}

// hasSyncFailed reports whether an injected sync failure may have stopped the broker.
func (d *disk) hasSyncFailed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.syncFailed
}

var failedSync = faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync, faultfs.SyncDir}, Err: syscall.EIO}

// FillDisk makes the broker's disk full until [Broker.FreeDisk] is called. Producers get KAFKA_STORAGE_ERROR, while
// consumers keep working. FillDisk fails the test if the broker was started with [WithTempDir].
func (b *Broker) FillDisk() {
	b.t.Helper()
	b.setCapacity(0)
}

// FreeDisk undoes [Broker.FillDisk].
func (b *Broker) FreeDisk() {
	b.t.Helper()
	b.setCapacity(-1)
}

func (b *Broker) setCapacity(bytes int64) {
	b.t.Helper()
	b.disk.mu.Lock()
	defer b.disk.mu.Unlock()
	if b.disk.mem == nil {
		b.t.Fatal("moldautest: FillDisk needs the data in memory; remove WithTempDir")
	}
	b.disk.mem.SetCapacity(bytes)
}

// FailSync makes every fsync fail until [Broker.RepairSync] is called. As in Kafka, a failed sync takes the log
// directory offline until the next start, and a broker without another log directory stops. This does not fail the
// test. To bring the broker back, call RepairSync and then [Broker.Start].
func (b *Broker) FailSync() {
	b.disk.mu.Lock()
	defer b.disk.mu.Unlock()
	if b.disk.noSync == nil {
		b.disk.noSync = b.disk.faulty.Inject(failedSync)
		b.disk.syncFailed = true
	}
}

// RepairSync undoes [Broker.FailSync].
func (b *Broker) RepairSync() {
	b.disk.mu.Lock()
	defer b.disk.mu.Unlock()
	if b.disk.noSync != nil {
		b.disk.noSync.Remove()
		b.disk.noSync = nil
	}
}
