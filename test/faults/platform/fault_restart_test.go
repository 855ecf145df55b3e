//go:build e2e

package platform

import "moldau.dev/moldau/internal/base/must"

// restartAllNodes follows docs/operations/rolling-restart.md.
func restartAllNodes(p *platform) {
	for _, n := range p.cluster.nodes {
		p.cluster.command("cluster may-stop %d --wait 20s", n.id)
		must.OK(p.t, n.stop())
		p.cluster.startNode(n)
	}
}
