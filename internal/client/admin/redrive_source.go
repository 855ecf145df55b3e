package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/kafka/queueheader"
)

const (
	// A record that was sent back has these headers. They hold the location of the original record, and the group.
	redrivenHeader    = deadLetterPrefix + "redriven.from"
	redrivenForHeader = deadLetterPrefix + "redriven.for"

	sourceFetchSize = 128 << 10
	// maxCachedFetches is the number of partitions of a queue whose last fetch is kept.
	maxCachedFetches = 8
)

// sourceTopic is a topic that a share group consumes. It reads aborted records and transaction markers too.
type sourceTopic struct {
	Topic *fetch.Topic
	id    string
	// settings is empty if the user may not describe them.
	settings map[string]string
	ends     []int64
	cache    map[int32][]*kgo.Record
	// committed reads the same topic without aborted records.
	committed *sourceTopic
}

// contains reports whether the topic has ever had a record at a location.
func (t *sourceTopic) contains(ctx context.Context, at LetterSource) (_ bool, err error) {
	if int(at.Partition) >= len(t.ends) || at.Offset >= t.ends[at.Partition] {
		t.ends, err = t.Topic.EndOffsets(ctx)
	}
	return err == nil && at.Offset < t.ends[at.Partition], err
}

// read returns the record or marker at a location that the topic contains, or nil if it has been deleted.
func (t *sourceTopic) read(ctx context.Context, at LetterSource) (*kgo.Record, error) {
	records := t.cache[at.Partition]
	if len(records) == 0 || at.Offset < records[0].Offset || at.Offset > records[len(records)-1].Offset {
		chunk, err := t.Topic.Next(ctx, at.Partition, fetch.Position{Offset: at.Offset}, t.ends[at.Partition])
		if err != nil {
			return nil, err
		}
		if t.cache == nil || len(t.cache) >= maxCachedFetches {
			t.cache = map[int32][]*kgo.Record{}
		}
		records, t.cache[at.Partition] = chunk.Records, chunk.Records
	}
	i, found := slices.BinarySearchFunc(records, at.Offset, func(r *kgo.Record, offset int64) int {
		return cmp.Compare(r.Offset, offset)
	})
	if !found {
		return nil, nil
	}
	return records[i], nil
}

// findOriginal returns the record that a letter stands for, and a doubt if it might be the wrong one or incomplete. If
// there is no such record, the doubt says why. Any client with Write on the dead-letter topic can forge a letter, so
// the record in the queue takes precedence over the letter's copy.
func (t *sourceTopic) findOriginal(
	ctx context.Context, l *DeadLetter, letter *kgo.Record,
) (original *kgo.Record, doubt string, err error) {
	at := l.Source
	if t == nil || at.Partition < 0 || int(at.Partition) >= len(t.Topic.Leaders) || at.Offset < 0 {
		return nil, "the group does not consume that partition", nil
	}
	existed, err := t.contains(ctx, at)
	if existed {
		original, err = t.read(ctx, at)
	}
	if original != nil && original.Attrs.IsControl() {
		original, existed = nil, false
	}
	switch hasCopy := l.digest != ""; {
	case err != nil:
		return nil, "", err
	case !hasCopy && original == nil:
		return nil, "the letter has no copy, and the record is no longer in its topic", nil
	case !hasCopy && original.Timestamp.After(l.Time):
		return original, "the record is newer than the letter, so the topic may have been recreated", nil
	case !hasCopy || original != nil && digestOf(original) == l.digest:
		return original, "", nil
	case !existed || original != nil:
		return letter, "the copy does not match the topic, so the topic was recreated or the letter is forged", nil
	case t.settings[queueEnableKey] != "true" && !slices.ContainsFunc(letter.Headers, isOriginalHeader):
		return letter, "the record is no longer in its topic, and the copy lacks any headers that it had", nil
	default:
		return letter, "", nil
	}
}

// sideEffect describes the harm that other readers would suffer if a result of findOriginal were sent again, if any.
func (t *sourceTopic) sideEffect(ctx context.Context, at LetterSource, original *kgo.Record) (string, error) {
	switch policy, isKnown := t.settings["cleanup.policy"]; {
	case !isKnown:
		return "the topic may be compacted: reading its settings has failed, and needs DescribeConfigs", nil
	case strings.Contains(policy, "compact"):
		return "the topic is compacted, so the record would replace any newer value of its key", nil
	}
	if original.Attrs.IsTransactional() {
		t.committed.ends = t.ends
		if found, err := t.committed.read(ctx, at); found == nil {
			return "its producer has aborted the record, and a redrive would commit it", err
		}
	}
	return "", nil
}

func isOriginalHeader(h kgo.RecordHeader) bool { return !strings.HasPrefix(h.Key, deadLetterPrefix) }

// redrivenRecord returns the record to append. It gets a new timestamp and loses an expiry that has passed, because the
// group would otherwise skip it. It shares no memory with original, which would keep a whole fetch alive.
func redrivenRecord(original *kgo.Record, key redriveKey, now time.Time) *kgo.Record {
	at := key.Source
	r := &kgo.Record{
		Topic: at.Topic, Partition: at.Partition, Key: bytes.Clone(original.Key), Value: bytes.Clone(original.Value),
	}
	for _, h := range original.Headers {
		if h.Key == queueheader.ExpiresAt {
			if ms, err := queueheader.ParseTime(h.Value); err == nil && ms <= now.UnixMilli() {
				continue
			}
		}
		if isOriginalHeader(h) {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)})
		}
	}
	r.Headers = append(r.Headers, kgo.RecordHeader{Key: redrivenHeader, Value: []byte(at.String())},
		kgo.RecordHeader{Key: redrivenForHeader, Value: []byte(key.Group)})
	return r
}

// findRedriven searches a partition from an offset on for the records of an interrupted attempt, and returns the
// entries whose records it has found. isComplete is false if others may have been deleted.
func (t *sourceTopic) findRedriven(
	ctx context.Context, partition int32, from int64, entries []*redriveEntry,
) (found map[*redriveEntry]bool, isComplete bool, err error) {
	ends, err := t.Topic.EndOffsets(ctx)
	if err != nil || partition < 0 || int(partition) >= len(ends) {
		return nil, false, err
	}
	wanted := map[string]*redriveEntry{}
	for _, e := range entries {
		wanted[e.key.Group+" "+e.key.Source.String()+" "+e.key.Digest] = e
	}
	found, isComplete = map[*redriveEntry]bool{}, true
	next, producerID, errAborted := from, int64(-1), errors.New("reached the abort marker")
	t.Topic.OnDeleted = func(fetch.Range) {} // The gap in the offsets shows this, and also shows compaction.
	err = t.Topic.Read(ctx, []fetch.Range{{Partition: partition, Start: from, End: ends[partition]}},
		func(r *kgo.Record) error {
			isComplete, next = isComplete && r.Offset == next, r.Offset+1
			if r.Attrs.IsControl() && r.ProducerID == producerID {
				return errAborted
			}
			if origin := firstHeader(r, redrivenHeader); origin != "" && r.Attrs.IsTransactional() {
				if e := wanted[firstHeader(r, redrivenForHeader)+" "+origin+" "+digestOf(r)]; e != nil {
					found[e], producerID = true, r.ProducerID
				}
			}
			return nil
		})
	if errors.Is(err, errAborted) {
		return found, isComplete, nil
	}
	return found, isComplete && next == ends[partition], err
}
