//go:build synctests

package nodes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/nodehooks"
)

var errKilled = errors.New("the process has been killed")

// machine is a host with a disk. It restarts its node whenever the node exits.
type machine struct {
	cluster                *cluster
	id                     kafka.NodeID
	host                   *simnet.Host
	isBroker, isController bool
	// rejecting counts the active faults that make the machine's outgoing connections fail.
	rejecting atomic.Int32
	// hasLostPageCache is set after the first power failure.
	hasLostPageCache atomic.Bool
	// bootClockError is the initial clockError of the next process.
	bootClockError atomic.Int64
	indexes        sync.Map
	isIndexBroken  atomic.Bool
	// backupStepDelay is the time for which the node postpones each step of another broker's backup.
	backupStepDelay atomic.Int64

	mu      sync.Mutex // mu guards the fields below.
	disk    *memfs.FS
	process *process // process is the most recent process, or nil before the first start.
	// held is the number of active faults that prevent the node from starting.
	//
	// filled is the number of active faults that keep the disk full.
	held, filled int
}

// process is one run of a node, from start to exit.
type process struct {
	files *faultfs.FS
	// probe gives access to the node's internal state. It is nil before the node is ready and once it begins to shut
	// down.
	probe atomic.Pointer[nodehooks.Probe]
	// terminate simulates SIGTERM, which starts a graceful shutdown.
	//
	// abandon makes the process exit immediately, without a graceful shutdown.
	terminate, abandon context.CancelFunc
	// mayExit is set if the test has killed the process or injected a disk fault. An exit with an error then does not
	// fail the test.
	mayExit atomic.Bool
	// clockError is the offset, in nanoseconds, of the system clock that delay topics see.
	clockError atomic.Int64

	mu        sync.Mutex // mu guards the fields below.
	killed    bool
	listeners []net.Listener
}

func (p *process) isKilled() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.killed
}

func (m *machine) String() string { return m.host.Name() }

func (m *machine) config() broker.Config {
	return broker.Config{Properties: m.cluster.properties(m), Logger: m.cluster.logger.With("node", int(m.id))}
}

// insertDisk replaces the machine's disk. The new disk is formatted only for a static quorum.
func (m *machine) insertDisk() {
	disk := memfs.New()
	if !m.cluster.dynamicQuorum {
		cfg := m.config()
		cfg = nodehooks.With(cfg, nodehooks.Hooks{FS: disk})
		_, err := broker.Format(m.cluster.ctx, cfg, broker.FormatOptions{ClusterID: m.cluster.id()})
		m.cluster.check(err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.disk = disk
}

func (m *machine) supervise(ctx context.Context) {
	for pause(ctx, 100*time.Millisecond) {
		m.runProcess(ctx)
	}
}

func (m *machine) runProcess(ctx context.Context) {
	alive, abandon := context.WithCancel(ctx)
	defer abandon()
	runCtx, terminate := context.WithCancel(alive)
	defer terminate()
	p := &process{terminate: terminate, abandon: abandon}
	p.clockError.Store(m.bootClockError.Load())
	if !m.admit(p) {
		return
	}
	cfg := m.config()
	cfg = nodehooks.With(cfg, nodehooks.Hooks{
		FS: p.files, OpenStore: m.storeClient(p).Opener(), OpenLocalStores: m.openIndexes,
		SystemClock: func() time.Time { return time.Now().Add(time.Duration(p.clockError.Load())) },
		OnReady:     func(probe nodehooks.Probe) { p.probe.Store(&probe) },
	})
	cfg.Listen = func(ctx context.Context, _, address string) (net.Listener, error) { return m.listen(ctx, p, address) }
	cfg.Dial = func(ctx context.Context, _, address string) (net.Conn, error) { return m.dial(ctx, p, address) }
	if m.cluster.tier.backups {
		cfg.Intercept = m.delayBackupStep
	}
	node, err := broker.Start(runCtx, cfg)
	if err == nil {
		select {
		case <-runCtx.Done():
		case <-node.Done():
		}
		node.WaitUntilSafeToStop(alive)
		p.probe.Store(nil)
		err = node.Shutdown(alive)
	} else if runCtx.Err() != nil || errors.Is(err, kerr.StaleBrokerEpoch) {
		// STALE_BROKER_EPOCH at startup is not a bug, because a delayed registration from the node's previous process
		// can cause it.
		err = nil
	}
	if err != nil && alive.Err() == nil {
		m.cluster.logEvent("%v exited: %v", m, err)
		if !p.mayExit.Load() {
			m.cluster.check(fmt.Errorf("node exited unexpectedly: %v: %w", m, err))
		}
	}
}

// admit registers p as the machine's running process and returns true. It returns false if an injected fault currently
// prevents the node from starting.
func (m *machine) admit(p *process) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.held > 0 {
		return false
	}
	m.process, p.files = p, faultfs.New(m.disk)
	p.mayExit.Store(m.filled > 0)
	return true
}

func (m *machine) listen(ctx context.Context, p *process, address string) (net.Listener, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.killed {
		return nil, errKilled
	}
	l, err := m.host.Listen(ctx, "tcp", address)
	if err == nil {
		p.listeners = append(p.listeners, l)
	}
	return l, err
}

func (m *machine) dial(ctx context.Context, p *process, address string) (net.Conn, error) {
	if m.rejecting.Load() > 0 {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	}
	conn, err := m.host.DialContext(ctx, "tcp", address)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil && p.killed {
		return nil, errors.Join(errKilled, conn.Close())
	}
	return conn, err
}

func (m *machine) current() (*process, *memfs.FS) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.process, m.disk
}

// components returns the node's internal components and reports whether the node is serving.
func (m *machine) components() (_ metrics.Sources, serves bool) {
	if p, _ := m.current(); p != nil {
		if probe := p.probe.Load(); probe != nil {
			return probe.Components().(metrics.Sources), true
		}
	}
	return metrics.Sources{}, false
}

// hold prevents the node from starting until release is called.
func (m *machine) hold() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held++
}

func (m *machine) release() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held--
}

// kill simulates SIGKILL and keeps the node down until release is called. Goroutines cannot be killed, so kill closes
// the node's connections and makes its file operations fail. The node's shutdown then has no external effect.
func (m *machine) kill() {
	m.hold()
	p, _ := m.current()
	p.mayExit.Store(true)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.killed = true
	// File operations block until the connections are closed, and then fail. The node can therefore neither store a
	// change that a disconnect causes, nor send a disk error to a client.
	disconnected := make(chan struct{})
	defer close(disconnected)
	p.files.SetHook(func(faultfs.Op) { <-disconnected })
	p.files.Inject(faultfs.Fault{Err: errKilled})
	for _, conn := range m.host.Conns() {
		_ = conn.Close()
	}
	for _, l := range p.listeners {
		_ = l.Close()
	}
	for _, conn := range m.host.Conns() {
		// Reset any connections that the node accepted before its listeners were closed.
		conn.Reset()
	}
	p.abandon()
}

// losePageCache discards the unsynced data that a power failure could lose. The node must already be killed.
func (m *machine) losePageCache(o memfs.CrashOptions) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.disk = m.disk.CrashClone(o)
	m.hasLostPageCache.Store(true)
}

// fillDisk leaves no free block on the disk until free is called.
func (m *machine) fillDisk() (free func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.filled++
	m.process.mayExit.Store(true)
	m.disk.SetCapacity(0)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.filled--
		if m.filled == 0 {
			m.disk.SetCapacity(-1)
		}
	}
}
