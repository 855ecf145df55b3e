//go:build e2e

package exchange

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
)

// Apache Kafka and Moldau take turns on one data directory. Each starts with an open transaction and with segments that
// the other has compacted. It must let the producer commit that transaction, compact the log again, and keep the latest
// committed value of each key.
func TestCompactedLogAndOpenTransactionSurviveBrokerSwitch(t *testing.T) {
	if kafkaError != nil {
		t.Skip(kafkaError)
	}
	ch := newChain(t, scenario{byMoldau: true, static: true})
	a := &accounts{t: t, latest: map[string]string{}}
	for i, kind := range []string{"moldau", "kafka", "moldau"} {
		ch.kill = i == 0
		ch.runBroker(kind, func(ctx context.Context, w *writer) {
			if i == 0 {
				w.createTopic(ctx, compactedTopic, 1, map[string]*string{
					"cleanup.policy":            new("compact"),
					"segment.ms":                new("1"),
					"min.cleanable.dirty.ratio": new("0"),
					"delete.retention.ms":       new("0"),
				})
				captureOffsets(ctx, t, w.adm, &brokerState{}) // Fetching offsets creates __consumer_offsets.
				a.cl = dial(t, ch.node.Addr(), kgo.TransactionalID("accounts"), kgo.TransactionTimeout(10*time.Minute),
					kgo.DefaultProduceTopic(compactedTopic))
			} else {
				a.check(w.readPartition(ctx, compactedTopic))
				a.end(ctx, kgo.TryCommit)
			}
			for n := range 9 {
				a.begin(ctx)
				a.end(ctx, n%3 != 1)
			}
			a.begin(ctx)
			must.Eventually(w.t, "compaction", func() bool { return isClean(w.readPartition(ctx, compactedTopic)) })
			a.check(w.readPartition(ctx, compactedTopic))
		})
	}
	ch.verify()
}

// accounts is a transactional producer that keeps running while the test switches between Apache Kafka and Moldau. It
// tracks the latest committed value of each record key.
type accounts struct {
	t            *testing.T
	cl           *kgo.Client
	begun        int
	latest, open map[string]string
}

// begin starts a transaction that overwrites three recently used record keys and writes a new key. One of the four
// records is a tombstone. The timestamps are in the future, so that the records always trigger a time-based segment
// roll.
func (a *accounts) begin(ctx context.Context) {
	check(a.t, a.cl.BeginTransaction(), "begin")
	a.begun, a.open = a.begun+1, map[string]string{}
	var records []*kgo.Record
	for i := range 4 {
		r := kgo.KeyStringRecord(fmt.Sprint(a.begun+i), fmt.Sprint(a.begun))
		r.Timestamp = time.Now().Add(time.Duration(a.begun) * time.Minute)
		if i == a.begun%4 {
			r.Value = nil
		}
		records, a.open[shorten(r.Key)] = append(records, r), shorten(r.Value)
	}
	check(a.t, a.cl.ProduceSync(ctx, records...).FirstErr(), "produce in a transaction")
}

func (a *accounts) end(ctx context.Context, commit kgo.TransactionEndTry) {
	check(a.t, a.cl.EndTransaction(ctx, commit), "end")
	if commit {
		maps.Copy(a.latest, a.open)
	}
}

func (a *accounts) check(p *partitionState) {
	a.t.Helper()
	got := map[string]string{}
	for _, r := range withoutMarkers(p.Committed) {
		got[r.Key] = r.Value
	}
	for _, values := range []map[string]string{got, a.latest} {
		maps.DeleteFunc(values, func(_, value string) bool { return value == shorten(nil) })
	}
	if !maps.Equal(got, a.latest) || p.Start != 0 || p.End-p.Stable != int64(len(a.open)) {
		a.t.Errorf("start offset %d, last stable offset %d, end offset %d, got values\n%v, want\n%v",
			p.Start, p.Stable, p.End, got, a.latest)
	}
}

// isClean reports whether the partition is fully compacted: each record key occurs at most once below the last stable
// offset.
func isClean(p *partitionState) bool {
	seen := map[string]bool{}
	for _, r := range withoutMarkers(p.Records) {
		if r.Offset < p.Stable && seen[r.Key] {
			return false
		}
		seen[r.Key] = true
	}
	return true
}

func withoutMarkers(records []recordState) []recordState {
	const control = 2 // control is the index of the control bit in the binary string Attributes.
	return slices.DeleteFunc(slices.Clone(records), func(r recordState) bool { return r.Attributes[control] == '1' })
}
