package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// deadLetterPrefix begins the names of the headers that describe a dead letter (KIP-1191).
const deadLetterPrefix = "__dlq.errors."

// ErrNoDeadLetterTopic indicates that a share group keeps no dead letters.
var ErrNoDeadLetterTopic = errors.New("the group has no dead-letter topic")

// These are the values of DeadLetter.Status.
const (
	// LetterDead means that the record has not been sent back to its queue.
	LetterDead = "dead"
	// LetterDuplicate means that an earlier letter with the status LetterDead stands for the same record.
	LetterDuplicate = "duplicate"
	// LetterRedriven means that the record has been sent back.
	LetterRedriven = "redriven"
	// LetterUncertain means that a redrive is sending the record, or was interrupted while it did.
	LetterUncertain = "uncertain"
)

// DeadLetterReasons lists the values of DeadLetter.Reason.
var DeadLetterReasons = []string{"rejected", "delivery-limit", "expired", "other"}

var reasonsByMessage = map[string]string{
	"Offset rejected by client.":                    "rejected",
	"Offset delivery count exceeded the threshold.": "delivery-limit",
	"Record expired.":                               "expired",
}

// DeadLetter describes a record that a share group has failed to process.
type DeadLetter struct {
	// ID is the letter's location in the dead-letter topic, as PARTITION@OFFSET.
	ID   string    `json:"id"`
	Time time.Time `json:"time"`
	// Reason is the category of the broker's Message.
	Reason     string       `json:"reason"`
	Message    string       `json:"message"`
	Deliveries int          `json:"deliveries"`
	Source     LetterSource `json:"source"`
	Status     string       `json:"status"`
	// Key and Value are both nil if the letter has no copy of the record.
	Key   *Content `json:"key"`
	Value *Content `json:"value"`

	// digest identifies the copy. It is empty if there is none.
	digest string
}

// LetterSource is the location of a record in its queue.
type LetterSource struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

func (s LetterSource) String() string { return fmt.Sprintf("%s-%d@%d", s.Topic, s.Partition, s.Offset) }

// parseDeadLetter returns nil unless r is a dead letter of the group. If a header is repeated, the first one counts,
// because the broker's headers precede those of the original record.
func parseDeadLetter(r *kgo.Record, group string) *DeadLetter {
	header := func(name string) string { return firstHeader(r, deadLetterPrefix+name) }
	if header("group") != group {
		return nil
	}
	number := func(name string, bitSize int) int64 {
		if n, err := strconv.ParseInt(header(name), 10, bitSize); err == nil {
			return n
		}
		return -1
	}
	l := &DeadLetter{
		ID: fmt.Sprintf("%d@%d", r.Partition, r.Offset), Time: r.Timestamp.UTC(),
		Reason: cmp.Or(reasonsByMessage[header("message")], "other"), Message: fmt.Sprintf("%.200s", header("message")),
		Deliveries: int(number("delivery.count", 16)),
		Source:     LetterSource{header("topic"), int32(number("partition", 32)), number("offset", 64)},
	}
	if kafka.ValidateTopicName(l.Source.Topic) != nil {
		l.Source.Topic = "?"
	}
	if r.Key != nil || r.Value != nil {
		l.digest = digestOf(r)
	}
	return l
}

func firstHeader(r *kgo.Record, name string) string {
	for _, h := range r.Headers {
		if h.Key == name {
			return string(h.Value)
		}
	}
	return ""
}

func digestOf(r *kgo.Record) string {
	key, value := sha256.Sum256(r.Key), sha256.Sum256(r.Value)
	return fmt.Sprintf("%x%x", key[:8], value[:8])
}

// DeadLetterSelection selects dead letters of a share group. An empty filter matches all letters.
type DeadLetterSelection struct {
	Group string
	// IDs holds values of DeadLetter.ID, and Reasons values of DeadLetter.Reason.
	IDs, Reasons []string
	// MaxOffsets, if positive, bounds the time and the memory of the operation, which reads the whole dead-letter
	// topic. The operation fails if that topic has more offsets.
	MaxOffsets int64
}

func (s *DeadLetterSelection) includes(l *DeadLetter) bool {
	return matches(s.IDs, l.ID) && matches(s.Reasons, l.Reason)
}

// ListDeadLettersRequest selects the dead letters to list.
type ListDeadLettersRequest struct {
	DeadLetterSelection
	// All includes the letters with the status LetterRedriven or LetterDuplicate.
	All bool
	// Limit is the maximum number of letters, and MaxSize that of the bytes of each key and value. 0 means no limit.
	Limit, MaxSize int
}

// DeadLetters is the result of ListDeadLetters. Its counts do not depend on the request's All and Limit.
type DeadLetters struct {
	// Topic is the dead-letter topic.
	Topic string `json:"topic"`
	// Dead counts the letters with the status LetterDead or LetterUncertain, and Sources lists those of their topics
	// that the group consumes.
	Dead     int      `json:"dead"`
	Sources  []string `json:"sources"`
	Redriven int      `json:"redriven"`
	// Letters holds the newest letters, oldest first. Omitted counts those beyond the limit.
	Letters []DeadLetter `json:"letters"`
	Omitted int          `json:"omitted"`
}

// ListDeadLetters reads a share group's dead-letter topic. It needs Describe and DescribeConfigs on the group, and Read
// on that topic and on its redrive log.
func (cl *Client) ListDeadLetters(ctx context.Context, req ListDeadLettersRequest) (_ *DeadLetters, err error) {
	defer convertError(&err)
	defer cl.progressDone()
	q, err := cl.openDeadLetters(ctx, req.DeadLetterSelection)
	if err != nil {
		return nil, err
	}
	logCtx, cancel := context.WithTimeout(ctx, 2*cl.opts.RequestTimeout)
	defer cancel()
	err = client.ScanTopicTail(logCtx, cl.kgo, q.log.topic, math.MaxInt64, q.fetchOptions().MaxBatchSize, q.log.replay)
	if err != nil {
		return nil, err
	}
	list := &DeadLetters{Topic: q.name, Letters: []DeadLetter{}, Sources: []string{}}
	seen := map[redriveKey]bool{}
	err = q.scan(ctx, func(l *DeadLetter, r *kgo.Record) error {
		if !req.includes(l) {
			return nil
		}
		switch key := (redriveKey{Source: l.Source, Digest: l.digest}); {
		case l.Status == LetterRedriven:
			list.Redriven++
		case seen[key]:
			l.Status = LetterDuplicate
		default:
			seen[key] = true
			list.Dead++
			if q.sources[l.Source.Topic] != nil && !slices.Contains(list.Sources, l.Source.Topic) {
				list.Sources = append(list.Sources, l.Source.Topic)
			}
		}
		if req.All || l.Status == LetterDead || l.Status == LetterUncertain {
			l.Key, l.Value = newContent(r.Key, req.MaxSize), newContent(r.Value, req.MaxSize)
			list.Letters = append(list.Letters, *l)
		}
		if req.Limit > 0 && len(list.Letters)/2 > req.Limit {
			list.keepNewest(req.Limit)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	list.keepNewest(req.Limit)
	return list, nil
}

func (d *DeadLetters) keepNewest(limit int) {
	sorts.SortStableFunc(d.Letters, func(a, b DeadLetter) int { return a.Time.Compare(b.Time) })
	if n := len(d.Letters) - limit; limit > 0 && n > 0 {
		d.Letters, d.Omitted = slices.Delete(d.Letters, 0, n), d.Omitted+n
	}
}

// deadLetterTopic is a share group's view of its dead-letter topic during one operation.
type deadLetterTopic struct {
	DeadLetterSelection
	cl             *Client
	name           string
	readsCommitted bool
	// sources holds the topics in which the group has start offsets.
	sources map[string]*sourceTopic
	log     redriveLog
}

func (cl *Client) openDeadLetters(ctx context.Context, sel DeadLetterSelection) (*deadLetterTopic, error) {
	for _, reason := range sel.Reasons {
		if !matches(DeadLetterReasons, reason) {
			return nil, invalidf("--reason %s: want %s", reason, strings.Join(DeadLetterReasons, ", "))
		}
	}
	g, err := cl.findShareGroup(ctx, sel.Group)
	if err != nil {
		return nil, err
	}
	settings, err := cl.settingsOf(ctx, kmsg.ConfigResourceTypeGroupConfig, sel.Group)
	if err != nil {
		return nil, err
	}
	q := &deadLetterTopic{
		DeadLetterSelection: sel, cl: cl, name: settings[deadLetterTopicKey], sources: map[string]*sourceTopic{},
		readsCommitted: strings.EqualFold(settings["share.isolation.level"], "read_committed"),
	}
	if q.name == "" {
		return nil, withHint(ErrNoDeadLetterTopic, "set %s for the group; see docs/guides/queues.md",
			deadLetterTopicKey)
	}
	q.log = redriveLog{
		topic: q.name + RedriveLogSuffix, group: sel.Group, maxEntries: 2 * sel.MaxOffsets,
		entries: map[LetterSource][]*redriveEntry{},
	}
	progress, err := cl.fetchProgress(ctx, g)
	if err = cmp.Or(err, progress[sel.Group].Err); err != nil {
		return nil, err
	}
	options := q.fetchOptions()
	options.Uncommitted, options.KeepMarkers, options.FetchSize = true, true, sourceFetchSize
	committed := q.fetchOptions()
	committed.AwaitTransactions, committed.FetchSize = true, sourceFetchSize
	for name := range progress[sel.Group].Offsets {
		t, err := fetch.Lookup(ctx, cl.kgo, name, options)
		if err == nil {
			q.sources[name] = &sourceTopic{
				Topic: t, id: uuid(t.ID), committed: &sourceTopic{Topic: fetch.NewTopic(cl.kgo, t.Metadata, committed)},
			}
		} else if !errors.Is(err, fetch.ErrNoTopic) {
			return nil, err
		}
	}
	return q, nil
}

func (q *deadLetterTopic) fetchOptions() fetch.Options {
	// The retries outlast the open transaction of an interrupted redrive.
	options := fetch.Options{Retries: int(2 * redriveTimeout / time.Second)}
	if q.MaxOffsets > 0 {
		options.MaxBatchSize = 16 << 20
	}
	return options
}

// scan visits all dead letters that the group has now, whether they are selected or not. The caller must have replayed
// the redrive log.
func (q *deadLetterTopic) scan(ctx context.Context, visit func(*DeadLetter, *kgo.Record) error) error {
	options := q.fetchOptions()
	options.Uncommitted = true // Brokers use no transactions, and that of a client must not hide their letters.
	t, err := fetch.Lookup(ctx, q.cl.kgo, q.name, options)
	if errors.Is(err, fetch.ErrNoTopic) {
		return withHint(notFoundf("the dead-letter topic %s does not exist", q.name),
			"'moldau topics create %s -c errors.deadletterqueue.group.enable=true' creates it", q.name)
	} else if err != nil {
		return err
	}
	ranges, err := t.Ranges(ctx)
	if err != nil {
		return err
	}
	var total, read int64
	for _, r := range ranges {
		total += r.End - r.Start
	}
	if q.MaxOffsets > 0 && total > q.MaxOffsets {
		return errTooLargeToScan(q.name)
	}
	return t.Read(ctx, ranges, func(r *kgo.Record) error {
		if read%redriveBatchRecords == 0 {
			q.cl.progressf("Processed %s of %s in %s", human.Number(read), human.Count(total, "record"), q.name)
		}
		read++
		l := parseDeadLetter(r, q.Group)
		if l == nil {
			return nil
		}
		l.Status = q.log.statusOf(l, q.sources[l.Source.Topic])
		return visit(l, r)
	})
}

func errTooLargeToScan(topic string) error {
	return withHint(fmt.Errorf("topic %s has too many records to read them here", topic),
		"use the command line, which has no limit")
}
