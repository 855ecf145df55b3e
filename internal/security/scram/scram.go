// Package scram derives stored SCRAM credentials from passwords (RFC 5802, KIP-554), and computes the passwords of
// delegation tokens (KIP-48). Package sasl implements the login exchange.
//
// As in Apache Kafka, passwords are used as raw bytes, without SASLprep normalization.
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

// Mechanism identifies a SCRAM mechanism by the number used in the wire protocol and in metadata records.
type Mechanism int8

// These are the supported SCRAM mechanisms.
const (
	SHA256 Mechanism = 1
	SHA512 Mechanism = 2
)

// These are the inclusive bounds of Credential.Iterations.
const (
	MinIterations = 4096
	MaxIterations = 16384
)

// Mechanisms returns all supported SCRAM mechanisms.
func Mechanisms() []Mechanism { return []Mechanism{SHA256, SHA512} }

// Parse returns the mechanism with the given name, such as SCRAM-SHA-512, and reports whether it exists.
func Parse(name string) (Mechanism, bool) {
	for _, m := range Mechanisms() {
		if m.String() == name {
			return m, true
		}
	}
	return 0, false
}

// IsKnown reports whether m is a supported mechanism.
func (m Mechanism) IsKnown() bool { return m == SHA256 || m == SHA512 }

func (m Mechanism) String() string {
	switch m {
	case SHA256:
		return "SCRAM-SHA-256"
	case SHA512:
		return "SCRAM-SHA-512"
	}
	return "UNKNOWN"
}

// Hash returns a new instance of the mechanism's hash function. The mechanism must be supported.
func (m Mechanism) Hash() hash.Hash {
	if m == SHA256 {
		return sha256.New()
	}
	return sha512.New()
}

// HMAC returns the HMAC of text, computed with the mechanism's hash function.
func (m Mechanism) HMAC(key []byte, text string) []byte {
	mac := hmac.New(m.Hash, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

// SaltedPassword returns the salted password that an AlterUserScramCredentials request carries. The computation takes
// milliseconds. It fails only if FIPS 140 is enforced and forbids the salt.
func (m Mechanism) SaltedPassword(password string, salt []byte, iterations int32) ([]byte, error) {
	return pbkdf2.Key(m.Hash, password, salt, int(iterations), m.Hash().Size())
}

// Credential is the data that a server stores to verify a password. It is not sufficient to log in.
type Credential struct {
	Salt, StoredKey, ServerKey []byte
	Iterations                 int32
}

// Credential returns the credential to store for a salted password. The result retains salt.
func (m Mechanism) Credential(saltedPassword, salt []byte, iterations int32) Credential {
	stored := m.Hash()
	stored.Write(m.HMAC(saltedPassword, "Client Key"))
	return Credential{
		Salt:       salt,
		StoredKey:  stored.Sum(nil),
		ServerKey:  m.HMAC(saltedPassword, "Server Key"),
		Iterations: iterations,
	}
}

// Derive returns the credential to store for a password. It combines SaltedPassword and Credential.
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
	_, _ = rand.Read(random[:]) // rand.Read never fails.
	return FormatSalt(random)
}

// FormatSalt formats random bytes like the salts of Kafka's tools, which are 130-bit numbers in base 36.
func FormatSalt(random [17]byte) []byte {
	random[0] &= 3
	return new(big.Int).SetBytes(random[:]).Append(nil, 36)
}

// TokenHMAC returns the HMAC of a delegation token, which is the token's secret.
func TokenHMAC(secretKey, tokenID string) []byte { return SHA512.HMAC([]byte(secretKey), tokenID) }

// TokenPassword returns the SCRAM password of the delegation token with the given HMAC.
func TokenPassword(hmac []byte) string { return base64.StdEncoding.EncodeToString(hmac) }
