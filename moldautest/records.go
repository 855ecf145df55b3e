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
	// ownClientID is the client.id of what Broker itself asks for.
	ownClientID = "moldautest"
	// recordsPatience is how long WantRecords and Records wait.
	recordsPatience = 10 * time.Second
)

// Produce writes records with these values to the topic and waits for the acknowledgement.
// For keys and headers there is Client. Faults do not hit it.
func (c *clients) Produce(topic string, values ...string) {
	c.t.Helper()
	records := make([]*kgo.Record, len(values))
	for i, value := range values {
		records[i] = &kgo.Record{Topic: topic, Value: []byte(value)}
	}
	c.prepare(func(ctx context.Context, cl *kgo.Client) error {
		if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return fmt.Errorf("produce to %s: %w", topic, err)
		}
		return nil
	}, kgo.AllowAutoTopicCreation())
}

// WantRecords fails the test unless the topic has records with these values, and no others.
// It waits for them, ten seconds at most, and not at all for what can no longer come right.
// Records of one partition must be in the order given; between partitions there is none.
// JSON objects and arrays are compared by what they say. It reads as read_committed: nothing of
// aborted transactions, and nothing from an open one on. Faults do not hit it.
func (c *clients) WantRecords(topic string, values ...string) {
	c.t.Helper()
	problem := "it cannot be read to its end"
	_, err := c.read(topic, func(records []*kgo.Record) bool {
		var final bool
		problem, final = difference(values, records)
		return final
	})
	if problem != "" {
		c.t.Errorf("moldautest: topic %s is not as wanted%s:\n%s", topic, because(err), problem)
	}
}

// Records returns all committed records of the topic, by partition and offset, as soon as there are
// count of them; when they are not there after ten seconds the test ends. Faults do not hit it.
func (c *clients) Records(topic string, count int) []*kgo.Record {
	c.t.Helper()
	records, err := c.read(topic, func(records []*kgo.Record) bool { return len(records) >= count })
	if err != nil {
		c.t.Fatalf("moldautest: topic %s has %d records, want %d%s", topic, len(records), count, because(err))
	}
	return records
}

// because says why the broker has not been read to the end, if that is not just the time.
func because(err error) string {
	if err == nil || errors.Is(err, context.DeadlineExceeded) {
		return ""
	}
	return " (" + err.Error() + ")"
}

// read reads a topic to its end, and on until enough says so. A topic that does not exist has
// no records.
func (c *clients) read(topic string, enough func([]*kgo.Record) bool) ([]*kgo.Record, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), recordsPatience)
	defer cancel()
	cl, err := c.newClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	r := reading{cl: cl, topic: topic, next: map[int32]int64{}}
	for ctx.Err() == nil {
		failed := r.catchUp(ctx)
		if failed == nil && enough(r.records) {
			return r.records, nil
		}
		if failed == nil {
			err, failed = nil, r.more(ctx)
		}
		if failed != nil && pause.For(ctx, retryPause) == nil { // A leader may be changing.
			err = failed
		}
	}
	if err == nil && r.heldBack {
		err = errors.New("an open transaction holds back records")
	}
	return r.records, cmp.Or(err, ctx.Err())
}

// Times and isolation levels of ListOffsets.
const (
	latest, earliest               = -1, -2
	readUncommitted, readCommitted = 0, 1
)

// reading is how far a topic has been read.
type reading struct {
	cl      *kgo.Client
	topic   string
	records []*kgo.Record
	next    map[int32]int64 // By partition, the offset after the last one.
	// heldBack says that there were records beyond the last stable offset at the last look.
	heldBack bool
}

// stableEnds returns the last stable offsets. A commit is answered before its markers are written,
// so it waits for the transactions that are ending.
func (r *reading) stableEnds(ctx context.Context) (map[int32]int64, error) {
	written, err := r.offsets(ctx, latest, readUncommitted)
	if err != nil {
		return nil, err
	}
	for ending := true; ; ending = r.anyEnding(ctx) && pause.For(ctx, retryPause) == nil {
		stable, err := r.offsets(ctx, latest, readCommitted)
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

func (r *reading) anyEnding(ctx context.Context) bool {
	list := kmsg.NewPtrListTransactionsRequest()
	list.StateFilters = []string{"PrepareCommit", "PrepareAbort"}
	listed, _ := list.RequestWith(ctx, r.cl) // A coordinator that is away ends nothing.
	return listed != nil && len(listed.TransactionStates) > 0
}

// catchUp reads what there is at this moment.
func (r *reading) catchUp(ctx context.Context) error {
	starts, err := r.offsets(ctx, earliest, readCommitted)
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

// more waits until there may be more.
func (r *reading) more(ctx context.Context) error {
	if len(r.next) > 0 {
		return r.poll(ctx)
	}
	// The client may not know the topic yet, and would ask for it again when it pleases.
	return pause.For(ctx, retryPause)
}

func (r *reading) poll(ctx context.Context) error {
	fetches := r.cl.PollFetches(ctx)
	fetches.EachRecord(func(record *kgo.Record) {
		r.next[record.Partition] = record.Offset + 1
		if !record.Attrs.IsControl() {
			r.records = append(r.records, record)
		}
	})
	return fetches.Err()
}

// offsets returns the offset of every partition at a timestamp as ListOffsets takes it.
func (r *reading) offsets(ctx context.Context, timestamp int64, isolation int8) (map[int32]int64, error) {
	metadata := kmsg.NewPtrMetadataRequest()
	asked := kmsg.NewMetadataRequestTopic()
	asked.Topic = &r.topic
	metadata.Topics = append(metadata.Topics, asked)
	found, err := metadata.RequestWith(ctx, r.cl)
	if err != nil {
		return nil, err
	}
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

// difference compares the records of a topic, which are sorted, with the values that are
// wanted. It is empty if they agree, and final if no record that follows can change it.
func difference(want []string, records []*kgo.Record) (text string, final bool) {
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
			lines = append(lines, "- "+show(value))
			missing++
			continue
		}
		lines = append(lines, "  "+show(value))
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
		return strings.Join(lines, "\n") + "\n(- is missing, + is not wanted)", extra > 0
	}
	return disorder(want, records), true
}

// disorder tells of a partition whose records are not in the order wanted.
func disorder(want []string, records []*kgo.Record) string {
	for len(records) > 0 {
		n := slices.IndexFunc(records, func(r *kgo.Record) bool { return r.Partition != records[0].Partition })
		if n < 0 {
			n = len(records)
		}
		partition, rest := records[:n], want
		for _, r := range partition {
			i := slices.IndexFunc(rest, func(value string) bool { return canonical(value) == canonical(string(r.Value)) })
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

// canonical gives JSON objects and arrays one form, whatever their spaces and the order of
// their fields, and leaves other values as they are.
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
	text := fmt.Sprintf("%s (partition %d, offset %d", show(string(r.Value)), r.Partition, r.Offset)
	if r.Key != nil {
		text += ", key " + show(string(r.Key))
	}
	return text + ")"
}

// show prints a value on one line, as it is if that can be read.
func show(value string) string {
	const most = 500
	if value == "" || !utf8.ValidString(value) || strings.ContainsFunc(value, func(r rune) bool { return !unicode.IsPrint(r) }) {
		value = fmt.Sprintf("%q", value)
	}
	if runes := []rune(value); len(runes) > most {
		return fmt.Sprintf("%s... (%d characters)", string(runes[:most]), len(runes))
	}
	return value
}
