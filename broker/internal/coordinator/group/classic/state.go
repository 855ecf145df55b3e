package classic

// State is the lifecycle state of a classic group.
//
//	Empty -> PreparingRebalance -> CompletingRebalance -> Stable
//	  ^            |  ^                   |                |
//	  +------------+  +-------------------+----------------+
//
// Any state can transition to Dead.
type State int8

// These are the states of a classic group.
const (
	// An Empty group has no members but may have offsets.
	Empty State = iota
	// In PreparingRebalance, the group waits for its members to join.
	PreparingRebalance
	// In CompletingRebalance, the group waits for the leader's assignment.
	CompletingRebalance
	// A Stable group has a stored assignment.
	Stable
	// A Dead group has been removed from its coordinator.
	Dead
)

// String returns the name of the state as it is reported to clients.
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

// canFollow reports whether a group may transition from the given state to s.
func (s State) canFollow(from State) bool {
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
