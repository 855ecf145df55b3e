package rate

// Client is who uses something, or all who share a quota: then what they need not have in common
// is empty.
type Client struct {
	// User is the principal's name without its type; of a connection rate, the address.
	User, ClientID string
}

// Match says how an entity names the user, or the client id.
type Match uint8

// The ways to name one, the more specific first.
const (
	Exact   Match = iota // This very one.
	Default              // Each one that has no quota of its own.
	Absent               // All share the quota.
)

// Entity is whom a quota is set for. Of Client it has only the names that are Exact.
type Entity struct {
	Client
	UserMatch, ClientIDMatch Match
}

// Bounds are the quotas of one kind.
type Bounds map[Entity]float64

// Find returns the most specific of the eight entities that may stand for a client, the user counting
// before the client id, and those with whom the client shares its bound.
//
// Differs from Kafka: a client without an id does not escape the default for client ids.
func (b Bounds) Find(c Client) (e Entity, sharers Client, bound float64, ok bool) {
	for e.UserMatch = Exact; e.UserMatch <= Absent; e.UserMatch++ {
		e.User, sharers.User = e.UserMatch.names(c.User)
		for e.ClientIDMatch = Exact; e.ClientIDMatch <= Absent; e.ClientIDMatch++ {
			e.ClientID, sharers.ClientID = e.ClientIDMatch.names(c.ClientID)
			if bound, ok = b[e]; ok {
				return e, sharers, bound, true
			}
		}
	}
	return Entity{}, Client{}, 0, false
}

func (m Match) names(name string) (ofEntity, ofSharers string) {
	switch m {
	case Exact:
		return name, name
	case Default:
		return "", name
	default:
		return "", ""
	}
}
