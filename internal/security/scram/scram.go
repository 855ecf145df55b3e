// Package scram is what is stored of the passwords of SCRAM (RFC 5802, KIP-554), and the passwords
// that delegation tokens are (KIP-48). The logins are in package sasl.
//
// As in Apache Kafka a password is its bytes: there is no SASLprep.
//
// In Apache Kafka: ScramMechanism, ScramFormatter, ScramCredential.
package scram

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"hash"
	"math/big"
)

// Mechanism has the numbers of the wire and of the metadata.
type Mechanism int8

// The mechanisms.
const (
	SHA256 Mechanism = 1
	SHA512 Mechanism = 2
)

// The bounds of Credential.Iterations.
const (
	MinIterations = 4096
	MaxIterations = 16384
)

// Mechanisms returns all that there are.
func Mechanisms() []Mechanism { return []Mechanism{SHA256, SHA512} }

// Parse finds a mechanism by its name, such as SCRAM-SHA-512.
func Parse(name string) (Mechanism, bool) {
	for _, m := range Mechanisms() {
		if m.String() == name {
			return m, true
		}
	}
	return 0, false
}

// Known reports whether there is such a mechanism.
func (m Mechanism) Known() bool { return m == SHA256 || m == SHA512 }

func (m Mechanism) String() string {
	switch m {
	case SHA256:
		return "SCRAM-SHA-256"
	case SHA512:
		return "SCRAM-SHA-512"
	}
	return "UNKNOWN"
}

// Hash returns a new hash of a mechanism that is known.
func (m Mechanism) Hash() hash.Hash {
	if m == SHA256 {
		return sha256.New()
	}
	return sha512.New()
}

// HMAC signs a text.
func (m Mechanism) HMAC(key []byte, text string) []byte {
	mac := hmac.New(m.Hash, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

// SaltedPassword is what AlterUserScramCredentials has of a password. It takes milliseconds, and
// fails only for salts that FIPS 140 forbids, where that is enforced.
func (m Mechanism) SaltedPassword(password string, salt []byte, iterations int32) ([]byte, error) {
	return pbkdf2.Key(m.Hash, password, salt, int(iterations), m.Hash().Size())
}

// Credential is what a server knows of a password. It is not enough to log in with.
type Credential struct {
	Salt, StoredKey, ServerKey []byte
	Iterations                 int32
}

// Credential gives what is stored of a salted password. It keeps salt.
func (m Mechanism) Credential(saltedPassword, salt []byte, iterations int32) Credential {
	stored := m.Hash()
	stored.Write(m.HMAC(saltedPassword, "Client Key"))
	return Credential{Salt: salt, StoredKey: stored.Sum(nil), ServerKey: m.HMAC(saltedPassword, "Server Key"), Iterations: iterations}
}

// Derive is SaltedPassword and Credential in one.
func (m Mechanism) Derive(password string, salt []byte, iterations int32) (Credential, error) {
	salted, err := m.SaltedPassword(password, salt, iterations)
	if err != nil {
		return Credential{}, err
	}
	return m.Credential(salted, salt, iterations), nil
}

// NewSalt returns a random salt.
func NewSalt() []byte {
	var random [17]byte
	_, _ = rand.Read(random[:]) // It never fails.
	return SaltOf(random)
}

// SaltOf returns a salt that looks like those of Kafka's tools: 130 bits in base 36.
func SaltOf(random [17]byte) []byte {
	random[0] &= 3
	return new(big.Int).SetBytes(random[:]).Append(nil, 36)
}

// TokenHMAC is the secret of the delegation token with that id.
func TokenHMAC(secretKey, tokenID string) []byte { return SHA512.HMAC([]byte(secretKey), tokenID) }

// TokenPassword is what a client logs in with that has the token of this HMAC.
func TokenPassword(hmac []byte) string { return base64.StdEncoding.EncodeToString(hmac) }
