//go:build synctests

package nodes

import (
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/simnet"
)

// network wraps a simulated network so that several faults can be active at once. Each link gets the combined
// disconnections and delays of all active faults.
type network struct {
	*simnet.Network
	hosts []*simnet.Host

	mu     sync.Mutex // mu guards the fields below.
	cuts   map[link]int
	delays map[link]time.Duration
}

type link struct{ from, to *simnet.Host }

func newNetwork(latency time.Duration) *network {
	n := &network{Network: simnet.New(), cuts: map[link]int{}, delays: map[link]time.Duration{}}
	n.SetLatency(latency)
	return n
}

func (n *network) add(name string) *simnet.Host {
	n.hosts = append(n.hosts, n.Host(name))
	return n.Host(name)
}

// boundaryLinks returns the links from the given hosts to all other hosts, and the links in the opposite direction.
func (n *network) boundaryLinks(inside ...*simnet.Host) (out, in []link) {
	for _, a := range inside {
		for _, b := range n.hosts {
			if !slices.Contains(inside, b) {
				out, in = append(out, link{a, b}), append(in, link{b, a})
			}
		}
	}
	return out, in
}

func (n *network) isolate(inside ...*simnet.Host) (undo func()) {
	out, in := n.boundaryLinks(inside...)
	return n.cut(append(out, in...)...)
}

func (n *network) cut(links ...link) (undo func()) {
	n.change(links, 1, 0)
	return func() { n.change(links, -1, 0) }
}

func (n *network) delay(by time.Duration, links ...link) (undo func()) {
	n.change(links, 0, by)
	return func() { n.change(links, 0, -by) }
}

func (n *network) change(links []link, cuts int, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range links {
		n.cuts[l] += cuts
		n.delays[l] += delay
		n.SetLink(l.from, l.to, simnet.Link{Cut: n.cuts[l] > 0, Delay: n.delays[l]})
	}
}
