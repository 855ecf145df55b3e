package rate

// Client identifies a client, or a set of clients that share a quota. In a set, an empty field matches any value. For
// example, an empty ClientID stands for all clients of User.
type Client struct {
	// User is the principal name without its type. For connection rate quotas, it is the IP address.
	User, ClientID string
}

// Match specifies how a quota entity matches the user or the client ID.
type Match uint8

// These constants specify how a quota entity matches a user or client ID, from the most to the least specific.
const (
	Exact Match = iota // Exact matches one specific name.
	// Default matches every user name or client ID that has no quota of its own. Each of them gets a separate quota.
	Default
	// Absent means that the entity does not specify the user or the client ID, so all users or client IDs share the
	// quota.
	Absent
)

// Entity identifies the clients that a quota is set for. The fields of Client are set only if their match type is
// Exact.
type Entity struct {
	Client
	UserMatch, ClientIDMatch Match
}

// Bounds maps quota entities, such as a user or a client ID, to their configured limits for one kind of quota.
type Bounds map[Entity]float64

// Find returns the most specific quota entity that matches a client, the set of clients that share its quota, and the
// quota. A match on the user takes precedence over a match on the client ID.
//
// Differs from Kafka: the default client ID quota also applies to clients without a client ID.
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
