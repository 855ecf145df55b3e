package moldautest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
)

const (
	// ownClientID is the client.id of this package's internal clients.
	ownClientID = "moldautest"
	// recordsTimeout is how long WantRecords and Records wait for records.
	recordsTimeout = 10 * time.Second
)

// Produce writes records with the given values to a topic and waits until they are acknowledged. To set keys or
// headers, use Client instead. Injected faults do not affect Produce.
func (c *clients) Produce(topic string, values ...string) {
	c.t.Helper()
	records := make([]*kgo.Record, len(values))
	for i, value := range values {
		records[i] = &kgo.Record{Topic: topic, Value: []byte(value)}
	}
	c.withClient(func(ctx context.Context, cl *kgo.Client) error {
		if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return fmt.Errorf("produce to %s: %w", topic, err)
		}
		return nil
	}, kgo.AllowAutoTopicCreation())
}

// WantRecords fails the test unless the topic contains exactly the records with the given values. It waits up to ten
// seconds for missing records, but fails immediately if it finds an unexpected one.
//
// Records in the same partition must be in the given order. The order between partitions does not matter. JSON objects
// and arrays are compared regardless of white space and field order. WantRecords reads with isolation level
// read_committed, so it skips aborted transactions and stops at the first open one. Injected faults do not affect it.
func (c *clients) WantRecords(topic string, values ...string) {
	c.t.Helper()
	problem := "the topic cannot be read to its end"
	_, err := c.read(topic, func(records []*kgo.Record) bool {
		var final bool
		problem, final = describeDifference(values, records)
		return final
	})
	if problem != "" {
		c.t.Errorf("moldautest: topic %s does not have the expected records%s:\n%s", topic, errorSuffix(err), problem)
	}
}

// Records waits until the topic has at least count committed records, and returns all of them, sorted by partition and
// offset. It fails the test if the records do not arrive within ten seconds. Injected faults do not affect Records.
func (c *clients) Records(topic string, count int) []*kgo.Record {
	c.t.Helper()
	records, err := c.read(topic, func(records []*kgo.Record) bool { return len(records) >= count })
	if err != nil {
		c.t.Fatalf("moldautest: topic %s has %d records, want %d%s", topic, len(records), count, errorSuffix(err))
	}
	return records
}

// errorSuffix formats err as a suffix for a failure message. It returns "" for nil and for a timeout.
func errorSuffix(err error) string {
	if err == nil || errors.Is(err, context.DeadlineExceeded) {
		return ""
	}
	return " (" + err.Error() + ")"
}

// read reads a topic to its end, and then waits for new records until enough(records) returns true or recordsTimeout
// has passed. A topic that does not exist is treated as empty.
func (c *clients) read(topic string, enough func([]*kgo.Record) bool) ([]*kgo.Record, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), recordsTimeout)
	defer cancel()
	cl, err := c.newClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.KeepControlRecords())
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	r := topicReader{cl: cl, topic: topic, next: map[int32]int64{}}
	for ctx.Err() == nil {
		failed := r.catchUp(ctx)
		if failed == nil && enough(r.records) {
			return r.records, nil
		}
		if failed == nil {
			err, failed = nil, r.waitForMore(ctx)
		}
		if failed != nil && pause.For(ctx, retryPause) == nil {
			// Retry after a failed read, because the cause may be a leader change.
			err = failed
		}
	}
	switch {
	case err != nil:
	case r.missing:
		err = errors.New("the topic does not exist: create it with WithTopic, or let the producer create topics")
	case r.heldBack:
		err = errors.New("an open transaction holds back records")
	}
	return r.records, cmp.Or(err, ctx.Err())
}

// These are the special timestamps and the isolation levels of ListOffsets.
const (
	latest, earliest               = -1, -2
	readUncommitted, readCommitted = 0, 1
)

// topicReader accumulates the committed records of a topic.
type topicReader struct {
	cl      *kgo.Client
	topic   string
	records []*kgo.Record
	next    map[int32]int64 // next is the next offset to read, by partition.
	// heldBack is true if an open transaction hid records from read_committed consumers at the last ListOffsets
	// request.
	heldBack bool
	// missing is true if the topic did not exist at the last Metadata request.
	missing bool
}

// stableEnds returns the last stable offset of each partition. It first waits for transactions that are completing,
// because a coordinator acknowledges a commit before it writes the markers.
func (r *topicReader) stableEnds(ctx context.Context) (map[int32]int64, error) {
	written, err := r.listOffsets(ctx, latest, readUncommitted)
	if err != nil {
		return nil, err
	}
	for ending := true; ; ending = r.hasCompletingTransaction(ctx) && pause.For(ctx, retryPause) == nil {
		stable, err := r.listOffsets(ctx, latest, readCommitted)
		if err != nil {
			return nil, err
		}
		r.heldBack = false
		for partition, end := range written {
			r.heldBack = r.heldBack || stable[partition] < end
		}
		if !r.heldBack || !ending {
			return stable, nil
		}
	}
}

func (r *topicReader) hasCompletingTransaction(ctx context.Context) bool {
	list := kmsg.NewPtrListTransactionsRequest()
	list.StateFilters = []string{"PrepareCommit", "PrepareAbort"}
	// Ignore a failed ListTransactions request, because a coordinator that is down completes no transactions.
	listed, _ := list.RequestWith(ctx, r.cl)
	return listed != nil && len(listed.TransactionStates) > 0
}

// catchUp reads up to the current last stable offsets, and sorts the records.
func (r *topicReader) catchUp(ctx context.Context) error {
	starts, err := r.listOffsets(ctx, earliest, readCommitted)
	if err != nil {
		return err
	}
	ends, err := r.stableEnds(ctx)
	if err != nil {
		return err
	}
	for partition, end := range ends {
		for max(r.next[partition], starts[partition]) < end {
			if err := r.poll(ctx); err != nil {
				return err
			}
		}
	}
	slices.SortFunc(r.records, func(a, b *kgo.Record) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	return nil
}

// waitForMore waits until more records may be available.
func (r *topicReader) waitForMore(ctx context.Context) error {
	if len(r.next) > 0 {
		return r.poll(ctx)
	}
	// Do not block in a poll. The client may not know the topic yet, and could take long to refresh its metadata.
	return pause.For(ctx, retryPause)
}

func (r *topicReader) poll(ctx context.Context) error {
	fetches := r.cl.PollFetches(ctx)
	fetches.EachRecord(func(record *kgo.Record) {
		r.next[record.Partition] = record.Offset + 1
		if !record.Attrs.IsControl() {
			r.records = append(r.records, record)
		}
	})
	return fetches.Err()
}

// listOffsets returns the result of ListOffsets for every partition of the topic.
func (r *topicReader) listOffsets(ctx context.Context, timestamp int64, isolation int8) (map[int32]int64, error) {
	metadata := kmsg.NewPtrMetadataRequest()
	requested := kmsg.NewMetadataRequestTopic()
	requested.Topic = &r.topic
	metadata.Topics = append(metadata.Topics, requested)
	found, err := metadata.RequestWith(ctx, r.cl)
	if err != nil {
		return nil, err
	}
	r.missing = found.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code
	list := kmsg.NewPtrListOffsetsRequest()
	list.IsolationLevel = isolation
	topic := kmsg.NewListOffsetsRequestTopic()
	topic.Topic = r.topic
	for _, p := range found.Topics[0].Partitions {
		partition := kmsg.NewListOffsetsRequestTopicPartition()
		partition.Partition, partition.Timestamp = p.Partition, timestamp
		topic.Partitions = append(topic.Partitions, partition)
	}
	if len(topic.Partitions) == 0 {
		return nil, nil
	}
	list.Topics = append(list.Topics, topic)
	listed, err := list.RequestWith(ctx, r.cl)
	if err != nil {
		return nil, err
	}
	offsets := map[int32]int64{}
	for _, p := range listed.Topics[0].Partitions {
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return nil, err
		}
		offsets[p.Partition] = p.Offset
	}
	return offsets, nil
}

// describeDifference compares the sorted records of a topic with the expected values. It returns a diff, or "" if they
// match.
//
// final reports whether the mismatch is permanent. It is false if the only difference is missing records, which may
// still arrive.
func describeDifference(want []string, records []*kgo.Record) (text string, final bool) {
	unmatched := map[string][]*kgo.Record{}
	for _, r := range records {
		value := canonical(string(r.Value))
		unmatched[value] = append(unmatched[value], r)
	}
	var lines []string
	missing := 0
	for _, value := range want {
		same := unmatched[canonical(value)]
		if len(same) == 0 {
			lines = append(lines, "- "+formatValue(value))
			missing++
			continue
		}
		lines = append(lines, "  "+formatValue(value))
		unmatched[canonical(value)] = same[1:]
	}
	extra := 0
	for _, r := range records {
		if slices.Contains(unmatched[canonical(string(r.Value))], r) {
			lines = append(lines, "+ "+describe(r))
			extra++
		}
	}
	if missing+extra > 0 {
		return strings.Join(lines, "\n") + "\n(- is missing, + is unexpected)", extra > 0
	}
	return describeWrongOrder(want, records), true
}

// describeWrongOrder describes the first partition whose records are not in the expected order. It returns "" if there
// is none.
func describeWrongOrder(want []string, records []*kgo.Record) string {
	for len(records) > 0 {
		n := slices.IndexFunc(records, func(r *kgo.Record) bool { return r.Partition != records[0].Partition })
		if n < 0 {
			n = len(records)
		}
		partition, rest := records[:n], want
		for _, r := range partition {
			i := slices.IndexFunc(rest, func(value string) bool {
				return canonical(value) == canonical(string(r.Value))
			})
			if i < 0 {
				lines := []string{fmt.Sprintf("partition %d has its records in another order:", r.Partition)}
				for _, r := range partition {
					lines = append(lines, "  "+describe(r))
				}
				return strings.Join(lines, "\n")
			}
			rest = rest[i+1:]
		}
		records = records[n:]
	}
	return ""
}

// canonical normalizes the white space and field order of a JSON object or array. It returns other values unchanged.
func canonical(value string) string {
	if trimmed := strings.TrimSpace(value); !strings.HasPrefix(trimmed, "{") && !strings.HasPrefix(trimmed, "[") {
		return value
	}
	decoder := json.NewDecoder(bytes.NewReader([]byte(value)))
	decoder.UseNumber()
	var parsed any
	if err := decoder.Decode(&parsed); err != nil || decoder.More() {
		return value
	}
	text, err := json.Marshal(parsed)
	if err != nil {
		return value
	}
	return string(text)
}

func describe(r *kgo.Record) string {
	text := fmt.Sprintf("%s (partition %d, offset %d", formatValue(string(r.Value)), r.Partition, r.Offset)
	if r.Key != nil {
		text += ", key " + formatValue(string(r.Key))
	}
	return text + ")"
}

// formatValue formats a value on one line. It quotes unprintable values and truncates long ones.
func formatValue(value string) string {
	const maxRunes = 500
	if value == "" || !utf8.ValidString(value) ||
		strings.ContainsFunc(value, func(r rune) bool { return !unicode.IsPrint(r) }) {
		value = fmt.Sprintf("%q", value)
	}
	if runes := []rune(value); len(runes) > maxRunes {
		return fmt.Sprintf("%s... (%d characters)", string(runes[:maxRunes]), len(runes))
	}
	return value
}
