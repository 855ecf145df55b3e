// Package queueheader defines the record headers for delayed delivery and expiry (ADR 26). Apache Kafka has no
// counterpart. The values are text, so that every client and command-line tool can write them.
package queueheader

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Clients write these headers. A record may have each of them once.
const (
	// DeliverAt holds the time at which a record in a delay topic is due. See ParseTime.
	DeliverAt = "deliver-at"
	// DeliverAfter holds the delay from the record's append to the delay topic until it is due. See ParseDelay.
	DeliverAfter = "deliver-after"
	// ExpiresAt holds the time from which share groups skip the record. See ParseTime.
	ExpiresAt = "expires-at"
)

// Receipt is the header of the tombstone with which a broker removes a due record from a delay topic. It holds that
// record's offset in decimal. Unlike other tombstones, a receipt does not delete a newer record with the same key.
const Receipt = "__delay.receipt"

// These bounds of a time in Unix milliseconds are in 1973 and 9999. They catch seconds, microseconds and nanoseconds.
const (
	minTimeMs = 100_000_000_000
	maxTimeMs = 253_402_300_799_999
)

// MaxDelay is the highest value of DeliverAfter. It catches a time that was sent as a delay.
const MaxDelay = 3650 * 24 * time.Hour

// maxValueSize is the size in bytes above which a value is not parsed.
const maxValueSize = 64

// ParseTime parses a time in RFC 3339 or in Unix milliseconds, and returns Unix milliseconds, rounded up.
func ParseTime(value []byte) (int64, error) {
	text := textOf(value)
	ms, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		var t time.Time
		t, err = time.Parse(time.RFC3339Nano, text)
		ms = t.Add(time.Millisecond - 1).UnixMilli()
	}
	if err != nil || ms < minTimeMs || ms > maxTimeMs {
		return 0, fmt.Errorf("%.40q is not a time: write text such as 2027-03-01T09:00:00Z, "+
			"or Unix milliseconds such as 1803891600000", value)
	}
	return ms, nil
}

// ParseDelay parses a number of milliseconds or a duration such as 30s or 7d, and returns milliseconds, rounded up.
func ParseDelay(value []byte) (int64, error) {
	text := textOf(value)
	if n := len(text); n > 0 && '0' <= text[n-1] && text[n-1] <= '9' {
		ms, err := strconv.ParseInt(text, 10, 64)
		if err == nil && ms >= 0 && ms <= MaxDelay.Milliseconds() {
			return ms, nil
		}
	} else if d, err := human.ParseDuration(text); err == nil && d <= MaxDelay {
		return (d + time.Millisecond - 1).Milliseconds(), nil
	}
	return 0, fmt.Errorf("%.40q is not a delay of at most 3650d: write text such as 30s or 7d, "+
		"or milliseconds such as 30000", value)
}

func textOf(value []byte) string {
	if len(value) > maxValueSize {
		return ""
	}
	return string(value)
}

// Times holds the times in a record's headers, in Unix milliseconds. A time is 0 if its header is missing.
type Times struct{ Due, Expiry int64 }

// Parse returns the times in the headers of a record that was appended at appendMs. It returns an error if a header is
// malformed or repeated.
func Parse(headers []record.Header, appendMs int64) (t Times, err error) {
	for _, h := range headers {
		switch {
		case IsSchedule(h) && t.Due != 0:
			return Times{}, errors.New("the record has more than one deliver-at or deliver-after header: keep one")
		case h.Key == ExpiresAt && t.Expiry != 0:
			return Times{}, errors.New("the record has more than one expires-at header: keep one")
		case h.Key == DeliverAt:
			t.Due, err = ParseTime(h.Value)
		case h.Key == DeliverAfter:
			t.Due, err = ParseDelay(h.Value)
			t.Due += appendMs
		case h.Key == ExpiresAt:
			t.Expiry, err = ParseTime(h.Value)
		}
		if err != nil {
			return Times{}, fmt.Errorf("invalid header %s: %w", h.Key, err)
		}
	}
	return t, nil
}

// IsSchedule reports whether h is DeliverAt or DeliverAfter.
func IsSchedule(h record.Header) bool { return h.Key == DeliverAt || h.Key == DeliverAfter }

// ParseReceipt returns the offset in a Receipt. It returns false if the record is not a receipt.
func ParseReceipt(r *record.Record) (kafka.Offset, bool) {
	if r.Value != nil || len(r.Headers) != 1 || r.Headers[0].Key != Receipt {
		return 0, false
	}
	offset, err := strconv.ParseInt(string(r.Headers[0].Value), 10, 64)
	return kafka.Offset(offset), err == nil
}
