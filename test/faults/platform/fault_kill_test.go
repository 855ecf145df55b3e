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

// killApplication restarts the application, with or without its state directory.
func killApplication(p *platform) {
	p.application.kill()
	if pick(p, true, false) {
		p.logf("the application loses its state directory")
		p.application.config.StateDir = p.t.TempDir()
	}
	p.hold(0, 2*time.Second)
	p.launchApplication()
}

// killDatabase crashes PostgreSQL, which is both the source and the target of the JDBC sinks.
func killDatabase(p *platform) {
	s := p.source
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conn.Close(p.t.Context())
	s.Restart()
	s.conn = must.Get(pgconn.Connect(p.t.Context(), s.URL("postgres")))
}
