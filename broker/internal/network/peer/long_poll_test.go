package peer

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// The node never responds to the long poll in this test.
func TestIdleWaitDependsOnNodeAndSession(t *testing.T) {
	const timeout, idleWait = 30 * time.Second, 90 * time.Second
	for name, test := range map[string]struct {
		hasTag   bool
		lifetime time.Duration
		wantWait time.Duration
		// wantEnded is the result of EndLongPoll shortly before the timeout.
		wantEnded bool
	}{
		"Moldau":        {hasTag: true, wantWait: idleWait, wantEnded: true},
		"Apache Kafka":  {},
		"long session":  {hasTag: true, lifetime: time.Hour, wantWait: idleWait, wantEnded: true},
		"short session": {hasTag: true, lifetime: 70 * time.Second, wantWait: 60 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fx := newFixture(t, Options{
					RequestTimeout: timeout, SASL: plain.Auth{User: "node", Pass: "secret"}.AsMechanism(),
				})
				waits := make(chan time.Duration, 1)
				handle := func(_ protocol.Header, req kmsg.Request) kmsg.Response {
					resp := req.ResponseKind()
					switch req := req.(type) {
					case *kmsg.SASLAuthenticateRequest:
						resp.(*kmsg.SASLAuthenticateResponse).SessionLifetimeMillis = test.lifetime.Milliseconds()
					case *kmsg.FetchRequest:
						ms, _ := extension.GetJSON[int64](&req.UnknownTags, extension.IdleWaitTag, 10)
						waits <- time.Duration(ms) * time.Millisecond
						return nil
					}
					return resp
				}
				fx.serve("one", &peertest.Server{HasEndLongPollTag: test.hasTag, Handle: handle})

				req, began, failed := kmsg.NewPtrFetchRequest(), time.Now(), make(chan error, 1)
				req.Version = req.MaxVersion()
				must.OK(t, fx.client.SendLongPoll(1, req, idleWait, func(_ kmsg.Response, err error) { failed <- err }))
				if wait := <-waits; wait != test.wantWait {
					t.Errorf("the node may wait for %v, want %v", wait, test.wantWait)
				}
				time.Sleep(timeout + test.wantWait - time.Second)
				ended := fx.client.EndLongPoll(1)
				if ended != test.wantEnded {
					t.Errorf("EndLongPoll returned %t", ended)
				}
				if ended {
					return
				}
				if err := <-failed; !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("got %v, want a timeout", err)
				}
				if took := time.Since(began); took != timeout+test.wantWait {
					t.Errorf("the request failed after %v", took)
				}
			})
		})
	}
}
