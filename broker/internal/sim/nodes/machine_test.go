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

// machine is a host with a disk, which starts its node again whenever that has ended.
type machine struct {
	cluster                *cluster
	id                     kafka.NodeID
	host                   *simnet.Host
	isBroker, isController bool
	// rejecting counts the faults that have a firewall refuse what the machine dials.
	rejecting atomic.Int32

	mu      sync.Mutex // Guards the fields below.
	disk    *memfs.FS
	process *process // The last one; nil before the first.
	// held counts the faults that keep the node from starting, filled those that fill the disk.
	held, filled int
}

// process is one run of a node.
type process struct {
	files *faultfs.FS
	probe atomic.Pointer[nodehooks.Probe] // From when it is ready until it begins to end.
	// terminate is SIGTERM; abandon has the process wait for nothing.
	terminate, abandon context.CancelFunc
	// excused says that it has met a disk for which a node may end.
	excused atomic.Bool

	mu        sync.Mutex // Guards the fields below.
	killed    bool
	listeners []net.Listener
}

func (m *machine) String() string { return m.host.Name() }

func (m *machine) config() broker.Config {
	return broker.Config{Properties: m.cluster.properties(m), Logger: m.cluster.logger.With("node", int(m.id))}
}

// insertDisk returns the machine a disk that has just been formatted.
func (m *machine) insertDisk(o broker.FormatOptions) {
	disk, cfg := memfs.New(), m.config()
	if !m.isController || !m.cluster.dynamicQuorum {
		o = broker.FormatOptions{}
	}
	cfg.Internal = nodehooks.Hooks{FS: disk}
	o.ClusterID = clusterID
	_, err := broker.Format(m.cluster.ctx, cfg, o)
	m.cluster.check(err)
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
	wanted, terminate := context.WithCancel(alive)
	defer terminate()
	p := &process{terminate: terminate, abandon: abandon}
	if !m.admit(p) {
		return
	}
	cfg := m.config()
	cfg.Internal = nodehooks.Hooks{FS: p.files, OnReady: func(probe nodehooks.Probe) { p.probe.Store(&probe) }}
	cfg.Listen = func(ctx context.Context, _, address string) (net.Listener, error) { return m.listen(ctx, p, address) }
	cfg.Dial = func(ctx context.Context, _, address string) (net.Conn, error) { return m.dial(ctx, p, address) }
	node, err := broker.Start(wanted, cfg)
	if err == nil {
		select {
		case <-wanted.Done():
		case <-node.Done():
		}
		p.probe.Store(nil)
		err = node.Shutdown(alive)
	} else if wanted.Err() != nil || errors.Is(err, kerr.StaleBrokerEpoch) { // The registration of a predecessor has arrived late.
		err = nil
	}
	if err != nil && alive.Err() == nil {
		m.cluster.note("%v ends: %v", m, err)
		if !p.excused.Load() {
			m.cluster.check(fmt.Errorf("node ends by itself: %v: %w", m, err))
		}
	}
}

// admit makes p the machine's process unless it is to stay down.
func (m *machine) admit(p *process) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.held > 0 {
		return false
	}
	m.process, p.files = p, faultfs.New(m.disk)
	p.excused.Store(m.filled > 0)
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

// parts returns the insides of the node if that serves.
func (m *machine) parts() (_ metrics.Sources, serves bool) {
	if p, _ := m.current(); p != nil {
		if probe := p.probe.Load(); probe != nil {
			return probe.Components().(metrics.Sources), true
		}
	}
	return metrics.Sources{}, false
}

// hold lets no process start until release.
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

// kill is SIGKILL, and a hold. Goroutines cannot be killed: they lose the network, then the disk, and
// then wind up without anybody noticing.
func (m *machine) kill() {
	m.hold()
	p, _ := m.current()
	p.excused.Store(true)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.killed = true
	for _, conn := range m.host.Conns() {
		_ = conn.Close()
	}
	p.files.Inject(faultfs.Fault{Err: errKilled})
	for _, l := range p.listeners {
		_ = l.Close()
	}
	for _, conn := range m.host.Conns() { // Those that came meanwhile.
		conn.Reset()
	}
	p.abandon()
}

// loseCache takes from the disk of a killed node what a power failure may.
func (m *machine) loseCache(o memfs.CrashOptions) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.disk = m.disk.CrashClone(o)
}

// fill leaves no free block on the disk until free is called.
func (m *machine) fill() (free func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.filled++
	m.process.excused.Store(true)
	m.disk.SetCapacity(0)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.filled--; m.filled == 0 {
			m.disk.SetCapacity(-1)
		}
	}
}
