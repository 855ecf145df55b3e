package sasl

import (
	"bytes"
	"context"
	"crypto/sha3"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	xdg "github.com/xdg-go/scram"

	"moldau.dev/moldau/internal/security/scram"
)

// Users is what the cluster knows of those who log in with SCRAM. Its methods are called from many
// goroutines, and do not wait.
type Users interface {
	// Credential gives that of a user.
	Credential(m scram.Mechanism, user string) (scram.Credential, bool)
	// AnyCredential gives that of some user, the same on all nodes.
	AnyCredential(m scram.Mechanism) (scram.Credential, bool)
	// Secret gives bytes that no stranger can guess, that are the same on all nodes and seldom change;
	// nil while there are none. They must not follow from a password: anybody could try guesses at
	// that against the salts that are made of them.
	Secret() []byte
	// Token returns the password and the owner of a delegation token; nil if there is none.
	Token(id string) (password string, owner *Identity)
	// NeedsQuorum tells that the server is that of a controller, which knows nobody until the other
	// controllers have logged in.
	NeedsQuorum() bool
}

type scramServer struct {
	mechanism scram.Mechanism
	users     Users
	// configured go before users, and are in the JAAS entry of that key.
	configured map[string]scram.Credential
	key        string
	// model is random. Decoys are made of it while the cluster has no users, or no secret.
	model scram.Credential
}

// newSCRAMServer needs no JAAS entry.
//
// Differs from Kafka: controllers can log in at each other with SCRAM (KAFKA-15513), since their
// listeners also know the users of their JAAS entry: its username, and each user_NAME.
func newSCRAMServer(o *Options, entry map[string]string, users Users) (Server, error) {
	m, _ := scram.Parse(o.Mechanism)
	s := &scramServer{
		mechanism: m, users: users, configured: map[string]scram.Credential{}, key: o.key("sasl.jaas.config"),
		model: m.Credential(scram.NewSalt(), scram.NewSalt(), scram.MinIterations),
	}
	if !users.NeedsQuorum() {
		return s, nil
	}
	passwords := prefixed(entry, "user_")
	passwords[entry["username"]] = entry["password"]
	for user, password := range passwords {
		if user == "" || password == "" {
			continue
		}
		var err error
		if s.configured[user], err = m.Derive(password, scram.NewSalt(), scram.MinIterations); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// account is whom a client claims to be.
type account struct {
	scram.Credential
	// identity is what the right password gives, nil if none does; refusal is what any other gives.
	identity *Identity
	refusal  Refusal
}

// maxSCRAMBytes bounds a message, of which the first is kept until the second comes.
const maxSCRAMBytes = 8 << 10

func (s *scramServer) Begin(netip.Addr) Exchange {
	var claimed *account
	find := s.user
	server, _ := xdg.HashGeneratorFcn(s.mechanism.Hash).NewServer(func(name string) (xdg.StoredCredentials, error) { // It has no errors.
		claimed = find(name)
		return xdg.StoredCredentials{
			KeyFactors: xdg.KeyFactors{Salt: string(claimed.Salt), Iters: int(claimed.Iterations)}, StoredKey: claimed.StoredKey, ServerKey: claimed.ServerKey,
		}, nil
	})
	conversation := server.NewConversation()
	return func(_ context.Context, message []byte) Step {
		first := claimed == nil
		if len(message) > maxSCRAMBytes || first && !bytes.HasPrefix(message, []byte("n,")) {
			return malformed(s.mechanism.String() + " without channel binding")
		}
		if first && slices.Contains(strings.Split(strings.ToLower(string(message)), ","), "tokenauth=true") {
			find = s.token
		}
		answer, err := conversation.Step(string(message)) // Its errors quote the message.
		switch as, user := conversation.AuthzID(), conversation.Username(); {
		case conversation.Valid() && claimed.identity != nil:
			return Step{Answer: []byte(answer), Identity: claimed.identity}
		case conversation.Valid(), answer == xdg.ErrInvalidProof:
			return Step{Refusal: &claimed.refusal}
		case !first && answer == xdg.ErrOtherError:
			return Step{Refusal: &Refusal{
				User: user, Reason: "the client's proof is not for the nonce that it was given",
				Hint: "upgrade it: librdkafka before 2.6.1 has this fault, which Apache Kafka refuses too since 4.0",
			}}
		case err != nil:
			return malformed(s.mechanism.String())
		case as != "" && as != user:
			return impersonation(user)
		}
		return Step{Answer: []byte(answer)}
	}
}

// user does the same work whether there is one or not.
func (s *scramServer) user(name string) *account {
	decoy := s.decoy(name)
	credential, known := s.users.Credential(s.mechanism, name)
	set := "moldau users set NAME --mechanism " + s.mechanism.String()
	if s.users.NeedsQuorum() {
		set += `; for a controller, with user_NAME="..." in ` + s.key
	}
	who := identityOf(name)
	if configured, ok := s.configured[name]; ok {
		credential, known = configured, true
	} else {
		who.StoredKey = credential.StoredKey
	}
	a := &account{credential, who, Refusal{
		User: name, Reason: "the password is wrong", Hint: "correct the client's username and password, or set a password with " + set,
	}}
	if !known {
		a.Credential, a.identity, a.refusal.Reason = decoy, nil, "there is no such user, or not for this mechanism"
	}
	return a
}

// token may take longer if there is one: nobody guesses ids.
//
// Differs from Kafka: a delegation token that has expired is refused. There it logs in until it is
// swept away, and the connection is closed at its first request.
func (s *scramServer) token(id string) *account {
	a := &account{Credential: s.model, refusal: Refusal{User: id, Hint: "get a new one with moldau tokens create"}}
	a.Salt = scram.NewSalt() // Not the decoy of that name, by which to tell whether a user's salt is one.
	switch password, owner := s.users.Token(id); {
	case owner == nil:
		a.refusal.Reason = "there is no such delegation token, or this node has no delegation.token.secret.key"
	case time.Now().After(owner.Expires):
		a.refusal.Reason = fmt.Sprintf("the delegation token has expired at %s", owner.Expires.UTC().Format(time.RFC3339))
	default:
		a.refusal.Reason = "the password of the delegation token is wrong"
		a.refusal.Hint = "it is the token's HMAC in base64, and all nodes need the same delegation.token.secret.key"
		if credential, err := s.mechanism.Derive(password, a.Salt, scram.MinIterations); err == nil {
			a.Credential, a.identity = credential, owner
		}
	}
	return a
}

// decoy makes up a credential that looks like those of the cluster, and is the same whenever and
// wherever the name is tried.
//
// Differs from Kafka: with SCRAM an unknown user is refused at the second message, as a wrong
// password is. There it is at the first, which tells who exists.
func (s *scramServer) decoy(name string) scram.Credential {
	model, ok := s.users.AnyCredential(s.mechanism)
	if !ok {
		model = s.model
	}
	key := s.users.Secret()
	if key == nil {
		key = s.model.ServerKey
	}
	secret := s.mechanism.HMAC(key, "decoy "+name)
	random := sha3.SumSHAKE256(secret, max(len(model.Salt), 17))
	salt := random[:len(model.Salt)]
	if len(bytes.Trim(model.Salt, "0123456789abcdefghijklmnopqrstuvwxyz")) == 0 {
		salt = scram.SaltOf([17]byte(random))
	}
	return scram.Credential{Salt: salt, StoredKey: secret, ServerKey: secret, Iterations: model.Iterations}
}
