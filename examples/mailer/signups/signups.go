// Package signups sends an email for every record in the topic signups.
package signups

import (
	"context"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Mailer sends each email at least once.
type Mailer struct {
	client *kgo.Client
	send   func(to string) error
}

// NewMailer returns a Mailer that calls send for each email. The caller must call Run, which closes the client.
func NewMailer(send func(to string) error, opts ...kgo.Opt) (*Mailer, error) {
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.ConsumerGroup("mailer"), kgo.ConsumeTopics("signups"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(),
	}, opts...)...)
	if err != nil {
		return nil, err
	}
	return &Mailer{client: cl, send: send}, nil
}

// Run sends emails until ctx is canceled or sending fails. A failed email is retried at the next start, because its
// offset is committed only after it has been sent.
func (m *Mailer) Run(ctx context.Context) error {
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
