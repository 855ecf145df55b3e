// Command mailer sends an email for every record in the topic signups. The interesting part is its test, which starts a
// real broker and makes it fail.
//
//	go run ./examples/mailer [host:port]
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"

	"github.com/twmb/franz-go/pkg/kgo"
)

// mailer sends each email at least once.
type mailer struct {
	client *kgo.Client
	send   func(to string) error
}

func newMailer(send func(to string) error, opts ...kgo.Opt) (*mailer, error) {
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.ConsumerGroup("mailer"), kgo.ConsumeTopics("signups"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(),
	}, opts...)...)
	if err != nil {
		return nil, err
	}
	return &mailer{client: cl, send: send}, nil
}

// run sends emails until ctx is canceled or sending fails. A failed email is retried at the next start, because its
// offset is committed only after it has been sent.
func (m *mailer) run(ctx context.Context) error {
	defer m.client.Close()
	for {
		fetches := m.client.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err := fetches.Err(); err != nil {
			// A fetch error is not fatal, because the client retries automatically, for example while the broker is
			// down.
			log.Print(err)
			continue
		}
		for _, record := range fetches.Records() {
			if err := m.send(string(record.Value)); err != nil {
				return fmt.Errorf("mail to %s: %w", record.Value, err)
			}
			// Commit the offset of a sent email even if the program is shutting down.
			if err := m.client.CommitRecords(context.WithoutCancel(ctx), record); err != nil {
				return err
			}
		}
	}
}

func main() {
	addr := "localhost:9092"
	if len(os.Args) > 1 {
		addr = os.Args[1]
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	m, err := newMailer(func(to string) error {
		_, err := fmt.Println("mail to", to)
		return err
	}, kgo.SeedBrokers(addr))
	if err == nil {
		err = m.run(ctx)
	}
	if err != nil {
		log.Fatal(err)
	}
}
