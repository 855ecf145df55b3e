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

// Client authenticates with one SASL mechanism. It is safe for concurrent use.
type Client = franz.Mechanism

// OpenClient creates a Client and reads the files that the options name. Tokens and tickets are fetched later, on first
// use. An error names the setting to change.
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
	auth := franzscram.Auth{
		User:    entry["username"],
		Pass:    entry["password"],
		IsToken: strings.EqualFold(entry["tokenauth"], "true"),
	}
	switch {
	case auth.User == "" || auth.Pass == "":
		return nil, o.missingOptionsError("a user and a password", `username="..." password="..."`)
	case o.Mechanism == Plain:
		return plain.Auth{User: auth.User, Pass: auth.Pass}.AsMechanism(), nil
	case o.Mechanism == scram.SHA256.String():
		return auth.AsSha256Mechanism(), nil
	}
	return auth.AsSha512Mechanism(), nil
}

// FailingClient returns a Client that fails every login with err.
func FailingClient(mechanism string, err error) Client { return failingClient{mechanism, err} }

type failingClient struct {
	mechanism string
	err       error
}

func (f failingClient) Name() string { return f.mechanism }

func (f failingClient) Authenticate(context.Context, string) (franz.Session, []byte, error) {
	return nil, nil, f.err
}

// ErrLogin is wrapped by every error that Login returns.
var ErrLogin = errors.New("log in")

// RoundTrip sends a request, in the request's version or an older one, and waits for the response.
type RoundTrip func(kmsg.Request) (kmsg.Response, error)

// Login authenticates or re-authenticates (KIP-368) a connection to address. It returns the session lifetime, where 0
// means unlimited. If the broker rejects the login, the error wraps the broker's kerr code.
func Login(
	ctx context.Context, client Client, address string, roundTrip RoundTrip,
) (lifetime time.Duration, err error) {
	session, message, err := client.Authenticate(ctx, address)
	if err == nil {
		err = handshake(client.Name(), roundTrip)
	}
	for done := false; err == nil && (!done || len(message) > 0); {
		var resp []byte
		if resp, lifetime, err = authenticate(message, roundTrip); err != nil || done {
			break
		}
		done, message, err = session.Challenge(resp)
	}
	if err != nil {
		return 0, fmt.Errorf("%w with %s: %w", ErrLogin, client.Name(), err)
	}
	return lifetime, nil
}

func handshake(mechanism string, roundTrip RoundTrip) error {
	raw, err := roundTrip(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism})
	if err != nil {
		return err
	}
	if resp := raw.(*kmsg.SASLHandshakeResponse); resp.ErrorCode != 0 {
		return kafka.Errorf(kerr.TypedErrorForCode(resp.ErrorCode), "the listener offers %v", resp.SupportedMechanisms)
	}
	return nil
}

func authenticate(message []byte, roundTrip RoundTrip) ([]byte, time.Duration, error) {
	raw, err := roundTrip(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: message})
	if err != nil {
		return nil, 0, err
	}
	resp := raw.(*kmsg.SASLAuthenticateResponse)
	if resp.ErrorCode != 0 && resp.ErrorMessage != nil {
		return nil, 0, kafka.Errorf(kerr.TypedErrorForCode(resp.ErrorCode), "%s", *resp.ErrorMessage)
	}
	lifetime := min(time.Duration(resp.SessionLifetimeMillis), math.MaxInt64/time.Millisecond) * time.Millisecond
	return resp.SASLAuthBytes, lifetime, kerr.ErrorForCode(resp.ErrorCode)
}

// challenge adapts a function to the franz.Session interface.
type challenge func(resp []byte) (done bool, message []byte, err error)

func (c challenge) Challenge(resp []byte) (bool, []byte, error) { return c(resp) }
