//go:build synctests

package nodes

import (
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/simnet"
)

// network lets faults overlap: a link is as bad as all of them together make it.
type network struct {
	*simnet.Network
	hosts []*simnet.Host

	mu     sync.Mutex // Guards the fields below.
	cuts   map[way]int
	delays map[way]time.Duration
}

type way struct{ from, to *simnet.Host }

func newNetwork(latency time.Duration) *network {
	n := &network{Network: simnet.New(), cuts: map[way]int{}, delays: map[way]time.Duration{}}
	n.SetLatency(latency)
	return n
}

func (n *network) add(name string) *simnet.Host {
	n.hosts = append(n.hosts, n.Host(name))
	return n.Host(name)
}

// border returns the ways out of some hosts to all others, and those back.
func (n *network) border(inside ...*simnet.Host) (out, in []way) {
	for _, a := range inside {
		for _, b := range n.hosts {
			if !slices.Contains(inside, b) {
				out, in = append(out, way{a, b}), append(in, way{b, a})
			}
		}
	}
	return out, in
}

func (n *network) isolate(inside ...*simnet.Host) (heal func()) {
	out, in := n.border(inside...)
	return n.cut(append(out, in...)...)
}

func (n *network) cut(ways ...way) (heal func()) {
	n.change(ways, 1, 0)
	return func() { n.change(ways, -1, 0) }
}

func (n *network) delay(by time.Duration, ways ...way) (heal func()) {
	n.change(ways, 0, by)
	return func() { n.change(ways, 0, -by) }
}

func (n *network) change(ways []way, cuts int, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, w := range ways {
		n.cuts[w] += cuts
		n.delays[w] += delay
		n.SetLink(w.from, w.to, simnet.Link{Cut: n.cuts[w] > 0, Delay: n.delays[w]})
	}
}
