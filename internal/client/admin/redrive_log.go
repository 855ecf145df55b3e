package admin

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// RedriveLogSuffix turns the name of a dead-letter topic into the name of its redrive log.
const RedriveLogSuffix = ".redrives"

// redriveLog holds one group's part of a redrive log. That is a compacted topic with an entry for each record that was
// sent back to its queue. Keys and values are JSON. Unlike committed offsets, the entries do not expire. A redrive
// deletes those whose dead letters are gone.
type redriveLog struct {
	topic, group string
	// maxEntries, if positive, limits the number of entries that replay accepts.
	maxEntries, count int64
	entries           map[LetterSource][]*redriveEntry
}

// redriveKey identifies a record of a queue. All duplicates of a dead letter have the same key.
type redriveKey struct {
	Group  string       `json:"group"`
	Source LetterSource `json:"source"`
	Digest string       `json:"digest"`
}

type redriveEntry struct {
	key redriveKey
	// hasLetter is set when a dead letter has matched the entry.
	hasLetter bool

	// TopicID is the ID of the queue. If it has changed, the entry applies only to letters up to the time UntilMs,
	// because the new topic reuses the offsets.
	TopicID string `json:"topicId"`
	UntilMs int64  `json:"untilMs"`
	// Attempt is nil once the record is known to have reached the group.
	Attempt *redriveAttempt `json:"attempt,omitempty"`
}

// redriveAttempt tells the next redrive where to look for a record if this one is interrupted.
type redriveAttempt struct {
	// From is the partition's end offset before the write.
	From int64 `json:"from"`
	// ReadsCommitted reports whether the group ignored aborted records at that time.
	ReadsCommitted bool `json:"readsCommitted"`
}

// replay applies a committed record of the log.
func (g *redriveLog) replay(r *kgo.Record) error {
	const maxSize = 1024     // The name of the group is the only part without a small bound.
	const maxPerSource = 100 // The cost of the entries for one location is quadratic.
	e := new(redriveEntry)
	err := json.Unmarshal(r.Key, &e.key)
	if err == nil && e.key.Group != g.group {
		return nil
	} else if err == nil && r.Value != nil {
		err = json.Unmarshal(r.Value, e)
	}
	switch {
	case err != nil || len(r.Key)+len(r.Value) > maxSize+6*len(g.group):
		return withHint(fmt.Errorf("%s-%d@%d is not an entry of a redrive log", g.topic, r.Partition, r.Offset),
			"only redrives may write to that topic; deleting it makes all dead letters count as not redriven")
	case r.Value == nil:
		g.remove(e)
	case g.maxEntries > 0 && (g.count >= g.maxEntries || len(g.entries[e.key.Source]) >= maxPerSource):
		return errTooLargeToScan(g.topic)
	default:
		g.put(e)
	}
	return nil
}

func (g *redriveLog) put(e *redriveEntry) {
	g.remove(e)
	g.entries[e.key.Source] = append(g.entries[e.key.Source], e)
	g.count++
}

func (g *redriveLog) remove(e *redriveEntry) {
	old := g.entries[e.key.Source]
	rest := slices.DeleteFunc(old, func(other *redriveEntry) bool { return other.key == e.key })
	g.count -= int64(len(old) - len(rest))
	g.entries[e.key.Source] = rest
	if len(rest) == 0 {
		delete(g.entries, e.key.Source)
	}
}

func (g *redriveLog) filter(keep func(*redriveEntry) bool) (kept []*redriveEntry) {
	for _, entries := range g.entries {
		for _, e := range entries {
			if keep(e) {
				kept = append(kept, e)
			}
		}
	}
	return kept
}

// statusOf returns the status of a letter, and marks its entries as needed. source is nil if the group no longer
// consumes the letter's topic.
func (g *redriveLog) statusOf(l *DeadLetter, source *sourceTopic) string {
	status := LetterDead
	for _, e := range g.entries[l.Source] {
		isSameTopic := source == nil || source.id == e.TopicID || l.Time.UnixMilli() <= e.UntilMs
		if !isSameTopic || l.digest != "" && l.digest != e.key.Digest {
			continue
		}
		e.hasLetter = true
		if e.Attempt == nil {
			status = LetterRedriven
		} else if status == LetterDead {
			status = LetterUncertain
		}
	}
	return status
}

func (g *redriveLog) record(e *redriveEntry) *kgo.Record {
	r := g.tombstone(e)
	r.Value, _ = json.Marshal(e) // Marshal cannot fail for this type.
	return r
}

func (g *redriveLog) tombstone(e *redriveEntry) *kgo.Record {
	key, _ := json.Marshal(e.key) // Marshal cannot fail for this type.
	return &kgo.Record{Topic: g.topic, Key: key}
}
