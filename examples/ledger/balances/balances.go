// Package balances applies each payment to its account exactly once.
package balances

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ledger holds the account balances and the consumer's offset, which are stored together. With a database, you would
// update both in one transaction.
type ledger struct {
	Balances map[string]int64 `json:"balances"`
	Next     int64            `json:"next"` // Next is the offset of the next payment to apply to Balances.
}

// payment is the JSON value of a payment record.
type payment struct {
	Account string `json:"account"`
	Amount  int64  `json:"amount"`
}

func load(file string) (*ledger, error) {
	l := &ledger{Balances: map[string]int64{}}
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil // On the first start, begin at offset 0.
	}
	if err != nil {
		return nil, err
	}
	return l, json.Unmarshal(text, l)
}

func (l *ledger) store(file string) error {
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	if err := os.WriteFile(file+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file) // The rename is atomic, so the file has either the old or the new state.
}

// Run consumes payments and updates the account balances until ctx is canceled.
func Run(ctx context.Context, addr, file string, out io.Writer) error {
	l, err := load(file)
	if err != nil {
		return err
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
		"payments": {0: kgo.NewOffset().At(l.Next)},
	}))
	if err != nil {
		return err
	}
	defer cl.Close()
	for {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			var p payment
			if err := json.Unmarshal(record.Value, &p); err != nil {
				return fmt.Errorf("payment at offset %d: %w", record.Offset, err)
			}
			l.Balances[p.Account] += p.Amount
			l.Next = record.Offset + 1
		}
		if err := l.store(file); err != nil {
			return err
		}
		fmt.Fprintf(out, "%d payments: %v\n", l.Next, l.Balances)
	}
}
