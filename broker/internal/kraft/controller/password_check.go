package controller

import (
	"crypto/subtle"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// CheckPassword implements [operations.CheckPassword].
func (c *Core) CheckPassword(_ time.Time, guess operations.PasswordGuess) Result {
	credential := c.image.ScramCredential(guess.Mechanism, guess.User)
	if credential == nil {
		return Result{Err: kafka.Errorf(kerr.ResourceNotFound, "The user has no credential for this mechanism.")}
	}
	return Result{Response: operations.PasswordVerdict{
		Salt:       credential.Salt,
		Iterations: credential.Iterations,
		Matches:    subtle.ConstantTimeCompare(credential.StoredKey, guess.StoredKey) == 1,
	}}
}
