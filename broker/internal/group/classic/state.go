package classic

// State is the lifecycle state of a classic group.
//
//	Empty -> PreparingRebalance -> CompletingRebalance -> Stable
//	  ^            |  ^                   |                |
//	  +------------+  +-------------------+----------------+
//
// Any state can transition to Dead.
type State int8

// The states of a group.
const (
	// An Empty group has no members but may have offsets.
	Empty State = iota
	// PreparingRebalance waits for the members to join.
	PreparingRebalance
	// CompletingRebalance waits for the leader's assignment.
	CompletingRebalance
	// A Stable group has a stored assignment.
	Stable
	// A Dead group has been removed from its coordinator.
	Dead
)

// String returns the name as clients see it.
func (s State) String() string {
	switch s {
	case Empty:
		return "Empty"
	case PreparingRebalance:
		return "PreparingRebalance"
	case CompletingRebalance:
		return "CompletingRebalance"
	case Stable:
		return "Stable"
	default:
		return "Dead"
	}
}

// follows reports whether a group may transition from the given state to s.
func (s State) follows(from State) bool {
	switch s {
	case Empty, CompletingRebalance:
		return from == PreparingRebalance
	case PreparingRebalance:
		return from == Stable || from == CompletingRebalance || from == Empty
	case Stable:
		return from == CompletingRebalance
	default:
		return true
	}
}
