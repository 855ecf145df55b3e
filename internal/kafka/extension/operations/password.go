package operations

import "moldau.dev/moldau/internal/kafka/extension/rpc"

// CheckPassword compares a password with a user's SCRAM credential, which Kafka's protocol cannot read back. The caller
// first obtains the salt with an empty StoredKey, and then sends the stored key that it has derived from the password.
// It fails with RESOURCE_NOT_FOUND if the user has no credential for the mechanism.
//
// The method changes nothing. It requires the ALTER permission nevertheless, because a caller could use it to guess
// passwords, and only a caller with that permission can already replace them.
var CheckPassword = rpc.Method[PasswordGuess, PasswordVerdict]{Name: "CheckPassword"}

// PasswordGuess holds the arguments of CheckPassword.
type PasswordGuess struct {
	User      string `json:"user"`
	Mechanism int8   `json:"mechanism"`
	// StoredKey is defined in RFC 5802. It is not sufficient to log in.
	StoredKey []byte `json:"storedKey,omitempty"`
}

// PasswordVerdict is the result of CheckPassword. The server also sends Salt and Iterations to every client that starts
// to log in.
type PasswordVerdict struct {
	Salt       []byte `json:"salt"`
	Iterations int32  `json:"iterations"`
	Matches    bool   `json:"matches"`
}
