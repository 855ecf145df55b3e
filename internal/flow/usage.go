package flow

import (
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
)

// Usage lists the readers and writers of a topic. Its JSON form is a public interface.
type Usage struct {
	Writers []Use `json:"writers"`
	Readers []Use `json:"readers"`
	Unknown []Gap `json:"unknown"`
}

// Use is a reader or a writer of a topic.
type Use struct {
	Node *Node `json:"node"`
	Traffic
}

// Usage returns the readers and writers of a topic, which may be internal.
func (g *Graph) Usage(topic string) Usage {
	u := Usage{Writers: []Use{}, Readers: []Use{}, Unknown: g.Unknown}
	if t := g.byID[Topic.ID(topic)]; t != nil {
		for _, e := range t.in {
			u.Writers = append(u.Writers, Use{e.from, e.Traffic})
		}
		for _, e := range t.out {
			u.Readers = append(u.Readers, Use{e.to, e.Traffic})
		}
	}
	return u
}

// maxNamed is the number of readers and writers that Impact names, and the number of nodes further downstream.
const maxNamed = 20

// Impact returns phrases that name what would break if a topic were deleted. It returns nil if nothing is known to use
// the topic. isDeleted, if not nil, selects the nodes that are deleted too, which Impact leaves out.
func (g *Graph) Impact(topic string, isDeleted func(*Node) bool) []string {
	return g.impact(topic, isDeleted, Use.deletionEffect)
}

// GrowthImpact returns phrases that name what could break if partitions were added to a topic. It returns nil if
// nothing is known to depend on the topic's partitions.
func (g *Graph) GrowthImpact(topic string) []string { return g.impact(topic, nil, Use.growthEffect) }

// impact lists the effects of a change on the users of a topic, and then the nodes downstream of those that stop.
// effect returns an empty phrase for a user that is not affected.
func (g *Graph) impact(
	topic string, isDeleted func(*Node) bool, effect func(Use) (phrase string, stops bool),
) (phrases []string) {
	t := g.byID[Topic.ID(topic)]
	if t == nil {
		return nil
	}
	isGone := func(n *Node) bool { return isDeleted != nil && isDeleted(n) }
	usage, isNamed := g.Usage(topic), map[*Node]bool{t: true}
	uses := slices.DeleteFunc(slices.Concat(usage.Readers, usage.Writers), func(u Use) bool { return isGone(u.Node) })
	// A long list is cut off, so the parts of pipelines precede plain clients.
	sorts.SortStableFunc(uses, func(a, b Use) int { return rank(a.Node, false) - rank(b.Node, false) })
	var broken []*Node
	for _, u := range uses {
		phrase, stops := effect(u)
		if phrase != "" {
			phrases = append(phrases, phrase)
			isNamed[u.Node] = true
		}
		if stops {
			broken = append(broken, u.Node)
		}
	}
	phrases = shorten(phrases)
	var downstream []string
	for ; len(broken) > 0; broken = broken[1:] {
		for _, e := range broken[0].out {
			if n := e.to; !isNamed[n] && (e.Role == Reads || e.Role == Writes) && !isGone(n) {
				isNamed[n] = true
				broken = append(broken, n)
				downstream = append(downstream, n.String())
			}
		}
	}
	if len(downstream) > 0 {
		phrases = append(phrases, "further downstream: "+strings.Join(shorten(downstream), ", "))
	}
	return phrases
}

func shorten(items []string) []string {
	if len(items) <= maxNamed {
		return items
	}
	return append(items[:maxNamed], "and "+human.Number(len(items)-maxNamed)+" more")
}

func (u Use) growthEffect() (phrase string, stops bool) {
	switch kind := u.Node.Kind; {
	case u.Role == State:
		return fmt.Sprintf("%s keeps its state in it, and can stop with an error", u.Node), true
	case u.Role != Reads || kind == ShareGroup:
		return "", false
	case kind == Query || kind == Application:
		return fmt.Sprintf("%s reads it, and can stop with an error if it aggregates, joins or keeps other state",
			u.Node), true
	case kind == Delay:
		return fmt.Sprintf("it has %s, which producers may fail to replace or cancel by key", u.Node.Detail), false
	case kind == Table:
		return "its Iceberg table can keep an outdated row for a key, unless the table only appends", false
	default:
		return fmt.Sprintf("%s reads it, and can skip the first records of a new partition with "+
			"auto.offset.reset=latest", u.Node), false
	}
}

func (u Use) deletionEffect() (phrase string, stops bool) {
	return u.phrase(), u.Role == Reads || u.Role == State
}

func (u Use) phrase() string {
	switch {
	case u.Node.Kind == Delay && u.Role == Reads:
		return fmt.Sprintf("it has %s, which would never be delivered", u.Node.Detail)
	case u.Node.Kind == Delay:
		return fmt.Sprintf("delay topic %s has %s for it", u.Node.Name, u.Node.Detail)
	case u.Role == Reads:
		return fmt.Sprintf("%s reads it", u.Node)
	case u.Role == DeadLetters:
		return fmt.Sprintf("%s writes its dead letters to it", u.Node)
	case u.Role == State:
		return fmt.Sprintf("%s keeps its state in it", u.Node)
	case u.Node.Kind == Producer:
		return fmt.Sprintf("%s last wrote to it %s ago", u.Node, FormatAge(*u.IdleMs))
	default:
		return fmt.Sprintf("%s writes to it", u.Node)
	}
}
