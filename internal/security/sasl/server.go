package sasl

import (
	"context"
	"fmt"
	"net/netip"
	"time"
)

// Server checks the logins of one mechanism. It is safe for concurrent use.
type Server interface {
	// Begin starts the login of a client at that address.
	Begin(client netip.Addr) Exchange
}

// Exchange takes the messages of one client, which it does not keep, until a Step has an Identity
// or a Refusal. It may wait for an identity provider until ctx ends.
type Exchange func(ctx context.Context, message []byte) Step

// Step is what follows from a client's message.
type Step struct {
	// Answer is for the client; nil is none, which is not an empty one. Beside a Refusal it is to be
	// sent first, and whatever the client says then is refused (RFC 7628, 3.2.3).
	Answer   []byte
	Identity *Identity
	Refusal  *Refusal
}

// Identity is who has logged in.
type Identity struct {
	// Principal is such as User:alice.
	Principal string
	// Expires is the end of what the client has shown; zero if it has none.
	Expires time.Time
	// TokenID is set after a login with a delegation token, whose owner is Principal.
	TokenID string
	// StoredKey is set after a login with a SCRAM credential from Users. It differs for each password and salt.
	StoredKey []byte
}

func identityOf(user string) *Identity { return &Identity{Principal: "User:" + user} }

// Refusal is why a login has failed. Only Message is for the client.
type Refusal struct {
	// Message is Apache Kafka's; empty stands for its general one about invalid credentials.
	Message string
	// User is who the client claims to be, as far as that is known. It may be of any size.
	User         string
	Reason, Hint string
}

func (r *Refusal) Error() string { return r.Reason + ": " + r.Hint }

// malformed refuses a message that is none of the mechanism.
func malformed(mechanism string) Step {
	return Step{Refusal: &Refusal{
		Reason: fmt.Sprintf("the message is not one of %s", mechanism), Hint: "see that the client's sasl.jaas.config fits its sasl.mechanism",
	}}
}

// impersonation refuses a client that wants to act as another.
func impersonation(user string) Step {
	return Step{Refusal: &Refusal{
		Message: "Authentication failed: Client requested an authorization id that is different from username",
		User:    user, Reason: "the client wants to act as another user", Hint: "leave the authorization id empty",
	}}
}

// OpenServer reads the files that the options name, and asks nobody over the network. The error
// says which setting to change.
func OpenServer(o Options, users Users) (Server, error) {
	entry, err := o.entry()
	if err != nil {
		return nil, err
	}
	switch o.Mechanism {
	case Plain:
		return newPlainServer(&o, entry)
	case OAuthBearer:
		return openOAuthServer(&o, entry)
	case GSSAPI:
		return openKerberosServer(&o, entry)
	}
	return newSCRAMServer(&o, entry, users)
}
