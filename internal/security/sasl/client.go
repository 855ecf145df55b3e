package sasl

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	franz "github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/security/scram"
)

// Client logs in by one mechanism. It is safe for concurrent use.
type Client = franz.Mechanism

// OpenClient reads the files that the options name; tokens and tickets are asked for when they are
// needed. The error says which setting to change.
func OpenClient(o Options) (Client, error) {
	entry, err := o.entry()
	if err != nil {
		return nil, err
	}
	switch o.Mechanism {
	case OAuthBearer:
		return openOAuthClient(&o, entry)
	case GSSAPI:
		return openKerberosClient(&o, entry)
	}
	auth := franzscram.Auth{User: entry["username"], Pass: entry["password"], IsToken: strings.EqualFold(entry["tokenauth"], "true")}
	switch {
	case auth.User == "" || auth.Pass == "":
		return nil, o.missing("a user and a password", `username="..." password="..."`)
	case o.Mechanism == Plain:
		return plain.Auth{User: auth.User, Pass: auth.Pass}.AsMechanism(), nil
	case o.Mechanism == scram.SHA256.String():
		return auth.AsSha256Mechanism(), nil
	}
	return auth.AsSha512Mechanism(), nil
}

// Failing returns a client whose every login ends with that error.
func Failing(mechanism string, err error) Client { return failing{mechanism, err} }

type failing struct {
	mechanism string
	err       error
}

func (f failing) Name() string { return f.mechanism }

func (f failing) Authenticate(context.Context, string) (franz.Session, []byte, error) {
	return nil, nil, f.err
}

// ErrLogin is in the chain of every error that Login returns.
var ErrLogin = errors.New("log in")

// Ask sends a request, in its version or an older one, and waits for the response.
type Ask func(kmsg.Request) (kmsg.Response, error)

// Login logs in over a connection to address, for the first time or again (KIP-368), and gives how
// long that holds: 0 is without end. A refusal has its kerr code in the error's chain.
func Login(ctx context.Context, client Client, address string, ask Ask) (lifetime time.Duration, err error) {
	session, message, err := client.Authenticate(ctx, address)
	if err == nil {
		err = handshake(client.Name(), ask)
	}
	for done := false; err == nil && (!done || len(message) > 0); {
		var answer []byte
		if answer, lifetime, err = authenticate(message, ask); err != nil || done {
			break
		}
		done, message, err = session.Challenge(answer)
	}
	if err != nil {
		return 0, fmt.Errorf("%w with %s: %w", ErrLogin, client.Name(), err)
	}
	return lifetime, nil
}

func handshake(mechanism string, ask Ask) error {
	answer, err := ask(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism})
	if err != nil {
		return err
	}
	if resp := answer.(*kmsg.SASLHandshakeResponse); resp.ErrorCode != 0 {
		return kafka.Errorf(kerr.TypedErrorForCode(resp.ErrorCode), "the listener offers %v", resp.SupportedMechanisms)
	}
	return nil
}

func authenticate(message []byte, ask Ask) ([]byte, time.Duration, error) {
	answer, err := ask(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: message})
	if err != nil {
		return nil, 0, err
	}
	resp := answer.(*kmsg.SASLAuthenticateResponse)
	if resp.ErrorCode != 0 && resp.ErrorMessage != nil {
		return nil, 0, kafka.Errorf(kerr.TypedErrorForCode(resp.ErrorCode), "%s", *resp.ErrorMessage)
	}
	lifetime := min(time.Duration(resp.SessionLifetimeMillis), math.MaxInt64/time.Millisecond) * time.Millisecond
	return resp.SASLAuthBytes, lifetime, kerr.ErrorForCode(resp.ErrorCode)
}

// challenge is a franz.Session.
type challenge func(answer []byte) (done bool, message []byte, err error)

func (c challenge) Challenge(answer []byte) (bool, []byte, error) { return c(answer) }
