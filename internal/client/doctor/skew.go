package doctor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// maxDeviation is the share by which a broker's load may differ from the average. It is larger than the tolerance of
// the balancer, so that a balanced cluster is never a finding.
const maxDeviation = 0.3

// A difference between two brokers is too small to matter below minCountGap partitions or minSizeGap bytes.
const minCountGap, minSizeGap = 10, 1 << 30

// load is the amount of one measure on a broker.
type load struct {
	broker int32
	amount int64
}

func checkSkew(e *examination) {
	brokers := slices.DeleteFunc(slices.Clone(e.brokers), func(b node) bool { return !e.takesReplicas(&b) })
	if len(brokers) < 2 {
		return
	}
	e.omitHiddenTopics()
	var leaders []load
	for _, b := range brokers {
		leaders = append(leaders, load{b.NodeID, int64(b.Leaders)})
	}
	for _, peers := range comparableBrokers(brokers) {
		checkReplicaSkew(e, peers)
		checkSizeSkew(e, peers)
	}
	if !isSkewed(leaders, minCountGap) {
		return
	}
	f := e.skewFinding("leaders", leaders, func(n int64) string { return human.Count(n, "leader") })
	f.Risk = "The brokers with the most leaders handle most requests, and are overloaded first."
	if slices.ContainsFunc(brokers, func(b node) bool { return b.Leaders != b.PreferredLeaders }) {
		f.Hint, f.Command = "Restore the preferred leaders.", "moldau partitions elect"
	}
	e.report(f)
}

// takesReplicas reports whether a broker should have its share of the replicas.
func (c *cluster) takesReplicas(b *node) bool {
	isLeaving := func(d operations.Decommission) bool { return d.NodeID == b.NodeID }
	isOpen := func(d kadm.DescribedLogDir) bool { return !d.IsCordoned }
	return !b.Fenced && !slices.ContainsFunc(c.Decommissions.Value, isLeaving) &&
		(len(b.Dirs) == 0 || slices.ContainsFunc(b.Dirs, isOpen))
}

// comparableBrokers returns the sets of brokers that should hold equal amounts of data. If the racks differ in size,
// the brokers of a small rack must hold more, so only brokers in the same rack are compared.
func comparableBrokers(brokers []node) (sets [][]node) {
	byRack := map[string][]node{}
	for _, b := range brokers {
		rack := *cmp.Or(b.Rack, new(""))
		byRack[rack] = append(byRack[rack], b)
	}
	for _, rack := range sorts.SortedKeys(byRack) {
		sets = append(sets, byRack[rack])
	}
	if slices.ContainsFunc(sets, func(set []node) bool { return len(set) != len(sets[0]) }) {
		return sets
	}
	return [][]node{brokers}
}

func checkReplicaSkew(e *examination, brokers []node) {
	var replicas []load
	for _, b := range brokers {
		replicas = append(replicas, load{b.NodeID, int64(b.Replicas)})
	}
	if isSkewed(replicas, minCountGap) {
		e.report(e.skewFinding("replicas", replicas, func(n int64) string { return human.Count(n, "replica") }))
	}
}

func checkSizeSkew(e *examination, brokers []node) {
	var sizes []load
	// No move can close a gap that is smaller than the replicas, and one large partition causes such a gap.
	minGap := int64(minSizeGap)
	for _, b := range brokers {
		if b.DirsErr != nil {
			e.omitNode(b.NodeID, "the size is unknown, because "+explain(b.DirsErr, describeCluster))
			continue
		}
		size := load{broker: b.NodeID}
		for _, dir := range b.Dirs {
			dir.Topics.Each(func(p kadm.DescribedLogDirPartition) {
				size.amount += p.Size
				minGap = max(minGap, p.Size+p.Size/2)
			})
		}
		sizes = append(sizes, size)
	}
	if isSkewed(sizes, minGap) {
		f := e.skewFinding("bytes", sizes, human.Bytes)
		f.Hint = "Let the balancer even out the sizes, or move large partitions. See docs/operations/balancing.md."
		f.Command = balancerCommand
		e.report(f)
	}
}

// isSkewed reports whether a broker deviates too far from the average, and two brokers differ by at least minGap.
func isSkewed(loads []load, minGap int64) bool {
	if len(loads) < 2 {
		return false
	}
	least, most, sum := loads[0].amount, loads[0].amount, int64(0)
	for _, l := range loads {
		least, most, sum = min(least, l.amount), max(most, l.amount), sum+l.amount
	}
	average := float64(sum) / float64(len(loads))
	return most-least >= minGap && max(float64(most)-average, average-float64(least)) > maxDeviation*average
}

func (c *cluster) skewFinding(measure string, loads []load, format func(int64) string) Finding {
	sorts.SortStableFunc(loads, func(a, b load) int { return cmp.Compare(b.amount, a.amount) })
	most, least := loads[0], loads[len(loads)-1]
	f := Finding{
		Severity: c.unlessLocal(Warning),
		Summary: fmt.Sprintf("The %s are uneven: broker %d has %s and broker %d has %s",
			measure, most.broker, format(most.amount), least.broker, format(least.amount)),
		Risk:    "The fullest broker runs out of capacity first, and takes longest to recover.",
		Hint:    "Spread the partitions evenly.",
		Command: "moldau partitions balance",
	}
	if len(c.Moves.Value) > 0 {
		f.Severity = Info
		f.Hint, f.Command = "Partitions are moving. Check again when the moves are complete.", movesCommand
	}
	return f
}
