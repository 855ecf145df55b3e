package authn

import (
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/scram"
)

// users implements sasl.Users with the credentials in the cluster metadata.
type users struct {
	image         func() *metadata.Image
	tokenKey      string
	forController bool
}

func (u users) NeedsQuorum() bool { return u.forController }

func (u users) Credential(m scram.Mechanism, user string) (scram.Credential, bool) {
	return credentialOf(u.image().ScramCredential(int8(m), user))
}

func (u users) AnyCredential(m scram.Mechanism) (scram.Credential, bool) {
	return credentialOf(u.image().FirstScramCredential(int8(m)))
}

// Secret returns a stable random value from which fake SCRAM credentials for unknown users are derived. The fake
// credentials keep a login from revealing whether a user exists.
//
// The value is the ID of a log directory of the first broker. Only clients with Describe permission on the cluster can
// see it, and they can list the users anyway.
func (u users) Secret() []byte {
	for b := range u.image().Brokers() {
		if len(b.Directories) == 0 {
			// Before metadata.version 3.7, brokers register no log directory IDs, so use the broker's incarnation ID as
			// the secret.
			return b.IncarnationID[:]
		}
		return b.Directories[0][:]
	}
	return nil
}

func credentialOf(r *metadata.UserScramCredentialRecord) (scram.Credential, bool) {
	if r == nil {
		return scram.Credential{}, false
	}
	return scram.Credential{
		Salt:       r.Salt,
		StoredKey:  r.StoredKey,
		ServerKey:  r.ServerKey,
		Iterations: r.Iterations,
	}, true
}

func (u users) Token(id string) (password string, owner *sasl.Identity) {
	t := u.image().DelegationToken(id)
	if t == nil || u.tokenKey == "" {
		return "", nil
	}
	owner = &sasl.Identity{Principal: t.Owner, Expires: time.UnixMilli(t.ExpirationTimestamp), TokenID: id}
	return scram.TokenPassword(scram.TokenHMAC(u.tokenKey, id)), owner
}
