package flow

import (
	"cmp"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

// Filter selects a part of a Graph. The zero value selects everything that has a reader or a writer.
type Filter struct {
	// Focus is the ID of a node, and Search is a part of the names of nodes. Each selects these nodes with everything
	// upstream and downstream of them. Focus takes precedence.
	Focus, Search string
	// MaxNodes, if not 0, limits the size of the View. It has at most edgesPerNode times as many edges.
	MaxNodes int
}

const (
	edgesPerNode = 3
	// maxFanOut is the number of a node's inputs, and of its outputs, that are followed if the selection is too large.
	// Otherwise one group with 100 topics would fill the View. It does not apply to the Focus.
	maxFanOut = 5
)

// View is the part of a Graph that a Filter has selected. It leaves out internal topics, except for the Focus.
type View struct {
	// Nodes starts with the most relevant ones. Edges is ordered from upstream to downstream.
	Nodes []ViewNode `json:"nodes"`
	Edges []*Edge    `json:"edges"`
	// Omitted is the number of selected nodes that were left out to limit the size of the view.
	Omitted int `json:"omitted"`
	// Unused is the number of topics in the cluster that have no known reader or writer.
	Unused  int   `json:"unused"`
	Unknown []Gap `json:"unknown"`
}

// ViewNode is a node in a View.
type ViewNode struct {
	*Node
	// More is the number of the node's edges that are not in the View.
	More int `json:"more,omitempty"`
}

// View returns the part of the graph that f selects. If that is too large, it prefers the nodes that have problems and
// those that are close to them, or to the nodes that f names.
func (g *Graph) View(f Filter) *View {
	s := selector{Filter: f}
	v := &View{Nodes: []ViewNode{}, Edges: []*Edge{}, Unknown: g.Unknown}
	for _, n := range g.Nodes {
		if n.Kind == Topic && !n.IsInternal && len(n.in)+len(n.out) == 0 {
			v.Unused++
		}
	}
	seeds := s.seeds(g)
	selected := s.expand(seeds, len(g.Nodes))
	candidates := selected
	if f.MaxNodes > 0 && len(selected) > f.MaxNodes {
		candidates = s.expand(seeds, maxFanOut)
	}
	isShown, edges := map[*Node]bool{}, 0
	for _, n := range candidates {
		added := 0
		for _, neighbor := range s.neighbors(n.in, n.out) {
			if isShown[neighbor] {
				added++
			}
		}
		if f.MaxNodes > 0 && (len(v.Nodes) == f.MaxNodes || edges+added > edgesPerNode*f.MaxNodes) {
			continue
		}
		isShown[n] = true
		edges += added
		v.Nodes = append(v.Nodes, ViewNode{Node: n})
	}
	v.Omitted = len(selected) - len(v.Nodes)
	for i, n := range v.Nodes {
		v.Nodes[i].More = len(slices.DeleteFunc(s.neighbors(n.in, n.out), func(n *Node) bool { return isShown[n] }))
	}
	v.Edges = append(v.Edges, g.edgesInFlowOrder(isShown)...)
	return v
}

// edgesInFlowOrder returns the edges between the shown nodes. Outside of cycles, the edges that lead to a node precede
// those that leave it.
func (g *Graph) edgesInFlowOrder(isShown map[*Node]bool) (edges []*Edge) {
	visited := map[*Node]bool{}
	var visit func(*Node)
	visit = func(n *Node) {
		if visited[n] || !isShown[n] {
			return
		}
		visited[n] = true
		for _, e := range n.in {
			visit(e.from)
			if isShown[e.from] {
				edges = append(edges, e)
			}
		}
	}
	for _, n := range g.Nodes {
		visit(n)
	}
	return edges
}

type selector struct{ Filter }

func (s selector) isHidden(n *Node) bool { return n.IsInternal && n.ID != s.Focus }

// neighbors returns the nodes at the far ends of a node's incoming and outgoing edges, except for hidden ones. Those
// with problems come first.
func (s selector) neighbors(in, out []*Edge) []*Node {
	var urgent, others []*Node
	add := func(e *Edge, n *Node) {
		switch {
		case s.isHidden(n):
		case len(e.Problems) > 0 || len(n.Problems) > 0:
			urgent = append(urgent, n)
		default:
			others = append(others, n)
		}
	}
	for _, e := range in {
		add(e, e.from)
	}
	for _, e := range out {
		add(e, e.to)
	}
	return append(urgent, others...)
}

// seeds returns the nodes at which the selection starts, most relevant first.
func (s selector) seeds(g *Graph) (seeds []*Node) {
	if s.Focus != "" {
		if n := g.byID[s.Focus]; n != nil {
			seeds = append(seeds, n)
		}
		return seeds
	}
	term, ranks := strings.ToLower(s.Search), map[*Node]int{}
	for _, n := range g.Nodes {
		name := strings.ToLower(n.Name)
		isConnected := len(s.neighbors(n.in, n.out)) > 0
		switch {
		case s.isHidden(n) || !strings.Contains(name, term):
		case n.Kind == Topic && term == "":
		case isConnected, n.Kind != Group && n.Kind != ShareGroup && n.Kind != Producer:
			seeds = append(seeds, n)
			ranks[n] = rank(n, term != "" && name == term)
		}
	}
	sorts.SortStableFunc(seeds, func(a, b *Node) int { return cmp.Compare(ranks[a], ranks[b]) })
	return seeds
}

// rank returns a lower number for a more relevant node. The parts of pipelines precede plain clients.
func rank(n *Node, isExactMatch bool) int {
	isPlain := n.Kind == Topic || n.Kind == Producer || n.Kind == Group || n.Kind == ShareGroup
	hasProblem := len(n.Problems) > 0
	if !hasProblem && n.Kind != Topic {
		hasProblem = slices.ContainsFunc(slices.Concat(n.in, n.out), func(e *Edge) bool { return len(e.Problems) > 0 })
	}
	return slices.Index([]bool{isExactMatch, n.IsFailed, hasProblem && !isPlain, hasProblem, !isPlain, true}, true)
}

// expand returns the seeds with everything upstream and downstream of them, most relevant first. It follows at
// most fanOut edges on each side of a node.
func (s selector) expand(seeds []*Node, fanOut int) (nodes []*Node) {
	isAdded := map[*Node]bool{}
	add := func(n *Node) {
		if !isAdded[n] {
			isAdded[n] = true
			nodes = append(nodes, n)
		}
	}
	// The first seeds get their places now, so that the surroundings of one cannot displace all the others.
	for _, seed := range seeds[:min(len(seeds), s.MaxNodes/6)] {
		add(seed)
		if neighbors := s.neighbors(seed.in, seed.out); len(neighbors) > 0 {
			add(neighbors[0])
		}
	}
	// The search is breadth-first. It never turns around, so it does not reach the other readers of an input.
	type step struct {
		node       *Node
		isUpstream bool
	}
	visited := map[step]bool{}
	for _, seed := range seeds {
		for queue := []step{{seed, true}, {seed, false}}; len(queue) > 0; queue = queue[1:] {
			at := queue[0]
			if visited[at] {
				continue
			}
			visited[at] = true
			add(at.node)
			in, out := at.node.in, at.node.out
			if at.isUpstream {
				out = nil
			} else {
				in = nil
			}
			for i, next := range s.neighbors(in, out) {
				if i < fanOut || at.node.ID == s.Focus {
					queue = append(queue, step{next, at.isUpstream})
				}
			}
		}
	}
	return nodes
}
