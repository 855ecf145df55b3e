// Package observed is what a broker has seen of consumers and Kafka's protocol has no field for:
// who fetches from a partition, what has happened to a group, and how its commits move.
//
// It travels as JSON in one tagged field (KIP-482) of three APIs, and only to a client that sets
// that field in its request. Apache Kafka passes over a tag that it does not know.
//
//	DescribeGroups     a request for one group: true   the group of the response: Group
//	DescribeProducers  each topic of the request: Ask  each partition of the response: Partition
//	                   the request, too: ShareGroup    with its Queue
//	ListOffsets        each partition: Offsets         each partition of the response: Timestamps
//
// So the rights are those of these APIs: Describe on the group, Read or Describe on the topic. Times
// but those of records are told as ages, in nanoseconds, so that the clocks of nodes and clients need not agree.
package observed

import (
	"encoding/json"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension"
)

// Tag is the number of the tagged field, far above those that Kafka hands out, which grow from 0.
const Tag = extension.DiagnosticsTag

// Value is what the tagged field can hold.
type Value interface {
	bool | ShareGroup | Ask | Group | Partition | Offsets | Timestamps
}

// Put stores a value in the tagged field.
func Put[T Value](tags *kmsg.Tags, value T) {
	text, _ := json.Marshal(value) // These types always can be.
	tags.Set(Tag, text)
}

// maxAsk bounds the bytes of an Ask and of Offsets: room for 30,000 partitions of one topic.
const maxAsk = 1 << 20

// Get reads the tagged field; ok is false if it is not there, or holds something else.
func Get[T Value](tags *kmsg.Tags) (value T, ok bool) {
	most := math.MaxInt
	switch any(value).(type) {
	case Ask, Offsets:
		most = maxAsk
	}
	tags.Each(func(tag uint32, text []byte) {
		if tag == Tag && len(text) <= most {
			ok = json.Unmarshal(text, &value) == nil
		}
	})
	return value, ok
}

// Client is all that ties a fetch to a member of a group: fetches name neither.
type Client struct {
	ID   string `json:"clientId"`
	Host string `json:"host"`
}

// NewClient names a client as observations do: see Clip.
func NewClient(id, host string) Client { return Client{ID: Clip(id), Host: host} }

// Clip keeps the first 160 bytes of what a client has said, and none of the memory of the rest.
func Clip(s string) string {
	const most = 160
	if len(s) <= most {
		return s
	}
	return strings.Clone(strings.ToValidUTF8(s[:most], ""))
}

// Mark says where a growing offset was, some time ago.
type Mark struct {
	Ago    time.Duration `json:"ago"`
	Offset int64         `json:"offset"`
}

// Group is what a coordinator has seen of a group.
type Group struct {
	// InState is for how long the group has been in its state; 0 if that is not known.
	InState time.Duration `json:"inState"`
	// Topics are those that its members subscribe to, or last did.
	Topics []string `json:"topics"`
	// Events are the latest since this node became the coordinator, the oldest first.
	Events []Event `json:"events"`
	// Commits has, by topic and partition, up to three commits that moved the offset, the oldest
	// first. The last one moved it to where it is.
	Commits map[string]map[int32][]Mark `json:"commits"`
}

// Event is something that has happened to a group.
type Event struct {
	Ago  time.Duration `json:"ago"`
	Kind Kind          `json:"kind"`
	// Client is the member's; zero for Rebalance.
	Client Client `json:"client"`
	// Reason is the coordinator's for Rebalance, else the member's own (KIP-800) if it gave one.
	Reason string `json:"reason"`
}

// Kind is what has happened, in words that follow the name of the member or group.
type Kind string

// The kinds of events.
const (
	Rebalance    Kind = "began to rebalance"
	Joined       Kind = "joined"
	Rejoined     Kind = "asked for a rebalance"
	Left         Kind = "left"
	Restarted    Kind = "was restarted"
	SessionEnded Kind = "fell silent for session.timeout.ms"
	TooLate      Kind = "missed a rebalance for max.poll.interval.ms"
)

// Departure reports whether a member has gone with the event.
func (k Kind) Departure() bool {
	return k == Left || k == Restarted || k == SessionEnded || k == TooLate
}

// Ask has, by partition, the offset from which a group has yet to read; without one, the log's start.
type Ask map[int32]int64

// Offsets are those of one partition from which groups have yet to read.
type Offsets []int64

// Timestamps has, by offset, the timestamp (ms) of the first batch that is left from there on, if it has one.
type Timestamps map[int64]int64

// Partition is what one replica has seen of its consumers.
type Partition struct {
	LogStartOffset   int64 `json:"logStartOffset"`
	LastStableOffset int64 `json:"lastStableOffset"`
	HighWatermark    int64 `json:"highWatermark"`
	// Unread is the first offset from the one asked about that may be a record for a consumer:
	// neither the marker of a transaction, nor aborted.
	Unread int64 `json:"unread"`
	// UnreadAge and UnstableAge are how old the batches at Unread and LastStableOffset are by their
	// timestamps; 0 without one.
	UnreadAge   time.Duration `json:"unreadAge"`
	UnstableAge time.Duration `json:"unstableAge"`
	// Retention is zero if the topic deletes nothing, or the client may not describe its configuration.
	Retention Retention `json:"retention"`
	// Growth has high watermarks that fetches met, the oldest first.
	Growth  []Mark   `json:"growth"`
	Readers []Reader `json:"readers"`
	// Crowded says that there are more readers than are remembered.
	Crowded bool `json:"crowded"`
	// Queue is nil unless a ShareGroup was asked about, and fetches from this leader.
	Queue *Queue `json:"queue,omitempty"`
}

// ShareGroup names the group whose Queue is wanted.
type ShareGroup string

// Queue is what the leader of a partition knows of one share group.
type Queue struct {
	// Records from StartOffset to before EndOffset are in flight; at MaxInFlight no more are let in.
	StartOffset int64 `json:"startOffset"`
	EndOffset   int64 `json:"endOffset"`
	MaxInFlight int64 `json:"maxInFlight"`
	// Lag counts the offsets that are not done with, Acquired those that members have now.
	Lag      int64 `json:"lag"`
	Acquired int64 `json:"acquired"`
	// Holder is the id of the member that has the record at StartOffset, if any, and Deliveries
	// how often that has been delivered.
	Holder     string `json:"holder"`
	Deliveries int    `json:"deliveries"`
	// Age is for how long this leader has counted what became of deliveries.
	Age      time.Duration `json:"age"`
	Accepted int64         `json:"accepted"`
	Released int64         `json:"released"`
	Rejected int64         `json:"rejected"`
	Expired  int64         `json:"expired"`
	// FetchedAgo and AcknowledgedAgo are Age if nobody has.
	FetchedAgo      time.Duration `json:"fetchedAgo"`
	AcknowledgedAgo time.Duration `json:"acknowledgedAgo"`
}

// Retention is how much a log keeps; a limit that is not above 0 is none.
type Retention struct {
	Time      time.Duration `json:"time"`
	Bytes     int64         `json:"bytes"`
	SizeBytes int64         `json:"sizeBytes"`
}

// Reader is one connection that has fetched from a partition.
type Reader struct {
	Client Client `json:"client"`
	// Last is its latest fetch. One in a session is not seen while the partition has nothing new.
	Last Mark `json:"last"`
	// Start is where it began, or last went back to; Starts is how often it did so at that very
	// offset while there were records.
	Start         Mark `json:"start"`
	Starts        int  `json:"starts"`
	ReadCommitted bool `json:"readCommitted"`
	// Throttle is the last delay that a quota gave it, ThrottledAgo when; 0 if there was none.
	Throttle     time.Duration `json:"throttle"`
	ThrottledAgo time.Duration `json:"throttledAgo"`
}
