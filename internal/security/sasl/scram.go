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

// Users provides the cluster's SCRAM credentials and delegation tokens. Its methods must be safe for concurrent use and
// must not block.
type Users interface {
	// Credential returns a user's credential and reports whether it exists.
	Credential(m scram.Mechanism, user string) (scram.Credential, bool)
	// AnyCredential returns the credential of an arbitrary user. All nodes must choose the same user.
	AnyCredential(m scram.Mechanism) (scram.Credential, bool)
	// Secret returns unguessable bytes that are the same on all nodes and rarely change, or nil if there are none yet.
	// The server derives fake SCRAM salts for unknown users from it, so that clients cannot tell which users exist. The
	// secret must not be derived from a password, because the salts would then allow an offline attack on that
	// password.
	Secret() []byte
	// Token returns the password and the owner of a delegation token. The owner is nil if the token does not exist.
	Token(id string) (password string, owner *Identity)
	// NeedsQuorum reports whether the SASL server runs on a KRaft controller. A controller cannot load SCRAM
	// credentials from the metadata log until a quorum exists, which requires the other controllers to log in first.
	NeedsQuorum() bool
}

type scramServer struct {
	mechanism scram.Mechanism
	users     Users
	// configured holds the credentials from the JAAS configuration. They take precedence over the cluster's SCRAM
	// credentials. key is the name of the setting that contains the JAAS configuration.
	configured map[string]scram.Credential
	key        string
	// decoyTemplate is a random credential. The fake credentials of unknown users are derived from it while the cluster
	// has no users or no secret.
	decoyTemplate scram.Credential
}

// newSCRAMServer creates a SCRAM server. The JAAS entry is optional.
//
// Differs from Kafka: controllers can authenticate to each other with SCRAM (KAFKA-15513), because their listeners also
// accept the users in their JAAS entry (username and each user_NAME).
func newSCRAMServer(o *Options, entry map[string]string, users Users) (Server, error) {
	m, _ := scram.Parse(o.Mechanism)
	s := &scramServer{
		mechanism: m, users: users, configured: map[string]scram.Credential{}, key: o.key("sasl.jaas.config"),
		decoyTemplate: m.Credential(scram.NewSalt(), scram.NewSalt(), scram.MinIterations),
	}
	if !users.NeedsQuorum() {
		return s, nil
	}
	passwords := optionsWithPrefix(entry, "user_")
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

// account is the user or delegation token that a client claims to be.
type account struct {
	scram.Credential
	// identity is the result of a successful login. It is nil if the login must fail regardless of the password, as for
	// an unknown user. rejection is the result of a failed login.
	identity  *Identity
	rejection Rejection
}

// maxSCRAMBytes limits the size of a SCRAM message, because the first message is kept in memory until the second
// arrives.
const maxSCRAMBytes = 8 << 10

func (s *scramServer) Begin(netip.Addr) Exchange {
	var claimed *account
	find := s.userAccount
	// Ignore the error, because the SCRAM library's NewServer never fails.
	server, _ := xdg.HashGeneratorFcn(s.mechanism.Hash).NewServer(func(name string) (xdg.StoredCredentials, error) {
		claimed = find(name)
		return xdg.StoredCredentials{
			KeyFactors: xdg.KeyFactors{Salt: string(claimed.Salt), Iters: int(claimed.Iterations)},
			StoredKey:  claimed.StoredKey,
			ServerKey:  claimed.ServerKey,
		}, nil
	})
	conversation := server.NewConversation()
	return func(_ context.Context, message []byte) Step {
		first := claimed == nil
		if len(message) > maxSCRAMBytes || first && !bytes.HasPrefix(message, []byte("n,")) {
			return rejectMalformed(s.mechanism.String() + " without channel binding")
		}
		if first && slices.Contains(strings.Split(strings.ToLower(string(message)), ","), "tokenauth=true") {
			find = s.tokenAccount
		}
		// Do not log this error, because it quotes the client's message.
		resp, err := conversation.Step(string(message))
		switch authzID, user := conversation.AuthzID(), conversation.Username(); {
		case conversation.Valid() && claimed.identity != nil:
			return Step{Response: []byte(resp), Identity: claimed.identity}
		case conversation.Valid(), resp == xdg.ErrInvalidProof:
			return Step{Rejection: &claimed.rejection}
		case !first && resp == xdg.ErrOtherError:
			return Step{Rejection: &Rejection{
				User: user, Reason: "the client's proof does not use the nonce that the server sent",
				Hint: "upgrade the client: librdkafka before 2.6.1 has this bug, and Apache Kafka also rejects it " +
					"since 4.0",
			}}
		case err != nil:
			return rejectMalformed(s.mechanism.String())
		case authzID != "" && authzID != user:
			return rejectImpersonation(user)
		}
		return Step{Response: []byte(resp)}
	}
}

// userAccount returns the account for a user name. It does the same work for known and unknown users, so that timing
// does not reveal which users exist.
func (s *scramServer) userAccount(name string) *account {
	decoy := s.decoy(name)
	credential, known := s.users.Credential(s.mechanism, name)
	set := "moldau users set NAME --mechanism " + s.mechanism.String()
	if s.users.NeedsQuorum() {
		set += `; for a controller, with user_NAME="..." in ` + s.key
	}
	identity := identityOf(name)
	if configured, ok := s.configured[name]; ok {
		credential, known = configured, true
	} else {
		identity.StoredKey = credential.StoredKey
	}
	a := &account{credential, identity, Rejection{
		User:   name,
		Reason: "the password is wrong",
		Hint:   "correct the client's username and password, or set a password with " + set,
	}}
	if !known {
		a.Credential = decoy
		a.identity = nil
		a.rejection.Reason = "there is no such user, or not for this mechanism"
	}
	return a
}

// tokenAccount returns the account for a delegation token. It may take longer for an existing token, which is safe
// because token IDs cannot be guessed.
//
// Differs from Kafka: an expired delegation token is rejected. Kafka accepts the login until the token is purged, and
// closes the connection at its first request.
func (s *scramServer) tokenAccount(id string) *account {
	a := &account{
		Credential: s.decoyTemplate,
		rejection:  Rejection{User: id, Hint: "create a new token with moldau tokens create"},
	}
	// Use a random salt for an unknown delegation token. If a token and a user with the same name had the same fake
	// salt, a client could compare the two salts to find out whether the user exists.
	a.Salt = scram.NewSalt()
	switch password, owner := s.users.Token(id); {
	case owner == nil:
		a.rejection.Reason = "there is no such delegation token, or this node has no delegation.token.secret.key"
	case time.Now().After(owner.Expires):
		a.rejection.Reason = fmt.Sprintf("the delegation token has expired at %s",
			owner.Expires.UTC().Format(time.RFC3339))
	default:
		a.rejection.Reason = "the password of the delegation token is wrong"
		a.rejection.Hint = "the password is the token's HMAC in base64, and all nodes need the same " +
			"delegation.token.secret.key"
		if credential, err := s.mechanism.Derive(password, a.Salt, scram.MinIterations); err == nil {
			a.Credential, a.identity = credential, owner
		}
	}
	return a
}

// decoy returns a fake credential for an unknown user. It resembles the cluster's real credentials, and is the same for
// a given name on every attempt and on every node.
//
// Differs from Kafka: SCRAM rejects an unknown user at the second message, like a wrong password. Kafka rejects it at
// the first message, which reveals which users exist.
func (s *scramServer) decoy(name string) scram.Credential {
	model, ok := s.users.AnyCredential(s.mechanism)
	if !ok {
		model = s.decoyTemplate
	}
	key := s.users.Secret()
	if key == nil {
		key = s.decoyTemplate.ServerKey
	}
	secret := s.mechanism.HMAC(key, "decoy "+name)
	random := sha3.SumSHAKE256(secret, max(len(model.Salt), 17))
	salt := random[:len(model.Salt)]
	if len(bytes.Trim(model.Salt, "0123456789abcdefghijklmnopqrstuvwxyz")) == 0 {
		salt = scram.FormatSalt([17]byte(random))
	}
	return scram.Credential{Salt: salt, StoredKey: secret, ServerKey: secret, Iterations: model.Iterations}
}
