//go:build e2e

package platform

import (
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"moldau.dev/moldau/internal/base/must"
)

// killNode restarts a node either before or after its sessions have expired.
func killNode(p *platform) {
	n := pick(p, p.cluster.nodes...)
	n.kill()
	p.hold(0, 8*time.Second)
	p.cluster.startNode(n)
}

func killCluster(p *platform) {
	p.cluster.kill()
	p.cluster.launch("start")
	p.cluster.awaitReady()
}

// killChildren kills all tasks of connectors and all SQL processes. The nodes restart them.
func killChildren(p *platform) {
	for _, n := range p.cluster.nodes {
		n.signalChildren(syscall.SIGKILL)
	}
}

func killApplication(p *platform) {
	p.application.kill()
	p.hold(0, 2*time.Second)
	p.launchApplication()
}

// loseApplicationState kills the application in the middle of a window, and starts it with an empty state directory.
// The brokers first have time to apply compaction and retention to the changelogs.
func loseApplicationState(p *platform) {
	p.source.stopLoad()
	p.source.skipToEndOf(time.Hour)
	p.awaitOrder(p.source.placeFullRound(), p.capturedOrders())
	p.hold(5*time.Second, 6*time.Second)
	p.application.kill()
	p.application.config.StateDir = p.t.TempDir()
	p.source.placeFullRound()
	p.source.startLoad()
	p.launchApplication()
}

// killDatabase crashes PostgreSQL, which is both the source and the target of the JDBC sinks.
func killDatabase(p *platform) {
	s := p.source
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conn.Close(p.t.Context())
	s.Restart()
	s.conn = must.Get(pgconn.Connect(p.t.Context(), s.URL("postgres")))(p.t)
}
