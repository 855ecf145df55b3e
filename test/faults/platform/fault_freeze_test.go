//go:build e2e

package platform

import (
	"syscall"
	"time"
)

// freezeNode stops a node and its children, often until others have taken over their work. The children wake up first,
// so that nothing tells them that they have been replaced.
func freezeNode(p *platform) {
	n := pick(p, p.cluster.nodes...)
	n.Signal(syscall.SIGSTOP)
	n.signalChildren(syscall.SIGSTOP)
	p.hold(3*time.Second, 10*time.Second)
	n.signalChildren(syscall.SIGCONT)
	p.hold(0, time.Second)
	n.Signal(syscall.SIGCONT)
}

// freezeApplication stops the application, often for longer than its session.
func freezeApplication(p *platform) {
	p.application.Signal(syscall.SIGSTOP)
	p.hold(3*time.Second, 8*time.Second)
	p.application.Signal(syscall.SIGCONT)
}
