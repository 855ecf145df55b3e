//go:build e2e

package platform

import "time"

// demoteNode follows docs/operations/sick-brokers.md.
func demoteNode(p *platform) {
	n := pick(p, p.cluster.nodes...)
	p.cluster.command("cluster demote %d", n.id)
	p.hold(time.Second, 3*time.Second)
	p.cluster.command("cluster demote --cancel %d", n.id)
}
