package sasl

import (
	"context"
	"fmt"
	"net/netip"
	"time"
)

// Server authenticates clients with one SASL mechanism. It is safe for concurrent use.
type Server interface {
	// Begin starts the login of the client with the given address.
	Begin(client netip.Addr) Exchange
}

// Exchange processes the next message of one client's login. Call it until it returns a Step with an Identity or a
// Rejection. It does not retain message. It may block on an identity provider until ctx is done.
type Exchange func(ctx context.Context, message []byte) Step

// Step is the result of processing one SASL message from a client.
type Step struct {
	// Response is the message for the client. Nil means no message, which differs from an empty message. If Rejection
	// is also set, send Response first and then reject the client's next message (RFC 7628, section 3.2.3).
	Response  []byte
	Identity  *Identity
	Rejection *Rejection
}

// Identity describes an authenticated client.
type Identity struct {
	// Principal is the Kafka principal, for example User:alice.
	Principal string
	// Expires is the expiry time of the client's credential. It is zero if the credential does not expire.
	Expires time.Time
	// KerberosEnds is the end time of a Kerberos ticket. As in Kafka, it does not end the SASL session.
	KerberosEnds time.Time
	// TokenID is set after a login with a delegation token, whose owner is Principal.
	TokenID string
	// StoredKey is set after a login with a SCRAM credential from Users. It differs for each password and salt.
	StoredKey []byte
}

func identityOf(user string) *Identity { return &Identity{Principal: "User:" + user} }

// Rejection describes a failed login. Only Message may be sent to the client.
type Rejection struct {
	// Message is the error text that Apache Kafka sends. If it is empty, Kafka's generic message about invalid
	// credentials applies.
	Message string
	// User is the user name that the client claimed, if known. Its length is not limited.
	User         string
	Reason, Hint string
}

func (r *Rejection) Error() string { return r.Reason + ": " + r.Hint }

// rejectMalformed returns the rejection for a message that is not valid for the mechanism.
func rejectMalformed(mechanism string) Step {
	return Step{Rejection: &Rejection{
		Reason: fmt.Sprintf("the message is not a valid message of %s", mechanism),
		Hint:   "check that the client's sasl.jaas.config matches its sasl.mechanism",
	}}
}

// rejectImpersonation returns the rejection for a client that requests the authorization ID of another user.
func rejectImpersonation(user string) Step {
	return Step{Rejection: &Rejection{
		Message: "Authentication failed: Client requested an authorization id that is different from username",
		User:    user, Reason: "the client wants to act as another user", Hint: "leave the authorization id empty",
	}}
}

// OpenServer creates a Server and reads the files that the options name. It does not use the network. An error names
// the setting to change.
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
