package examples

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/examples/mailer/signups"
	"moldau.dev/moldau/moldautest"
)

// runMailer runs a mailer until it has sent count emails or fails.
func runMailer(t *testing.T, b *moldautest.Broker, count int, send func(to string) error) (sent []string, err error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m, err := signups.NewMailer(func(to string) error {
		if err := send(to); err != nil {
			return err
		}
		sent = append(sent, to)
		if len(sent) == count {
			cancel()
		}
		return nil
	}, kgo.SeedBrokers(b.Addr()), kgo.Dialer(b.DialContext))
	if err != nil {
		t.Fatal(err)
	}
	return sent, m.Run(ctx)
}

func alwaysSucceed(string) error { return nil }

func TestFailedEmailIsRetriedAfterRestart(t *testing.T) {
	b := moldautest.Start(t, moldautest.WithTopic("signups", 1))
	b.Produce("signups", "anna", "bedřich", "cyril")
	down := errors.New("the mail server is down")
	if _, err := runMailer(t, b, 3, func(to string) error {
		if to == "bedřich" {
			return down
		}
		return nil
	}); !errors.Is(err, down) {
		t.Fatalf("got %v, want the mail server's error", err)
	}
	if sent, _ := runMailer(t, b, 2, alwaysSucceed); !slices.Equal(sent, []string{"bedřich", "cyril"}) {
		t.Errorf("after the restart, emails went to %v", sent)
	}
}

// TestMailerSurvivesBrokerOutage stops the broker for ten minutes, which take no real time in a testing/synctest
// bubble.
func TestMailerSurvivesBrokerOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithTopic("signups", 1))
		b.Produce("signups", "anna")
		var mailer sync.WaitGroup
		mailer.Go(func() {
			sent, err := runMailer(t, b, 2, alwaysSucceed)
			if err != nil || !slices.Equal(sent, []string{"anna", "bedřich"}) {
				t.Errorf("mails went to %v, %v", sent, err)
			}
		})
		time.Sleep(time.Minute)
		b.Stop()
		time.Sleep(10 * time.Minute)
		b.Start()
		b.Produce("signups", "bedřich")
		mailer.Wait()
	})
}
