// Package scrubtag defines how a client starts a broker's scrub and reads its results, for which Kafka has no API.
//
// A client reads the Status by sending an empty object in a tagged field of DescribeLogDirs, which requires the
// DESCRIBE permission on the cluster. It starts a scrub by sending a Start in the same field of AlterReplicaLogDirs,
// which requires the ALTER permission. Both requests name no partitions, and both responses carry the Status as JSON.
// Apache Kafka ignores the field.
package scrubtag

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension"
)

// Query asks a broker for its Status.
type Query struct{}

// Start asks a broker to verify its replicas now.
type Start struct {
	// Topics restricts the scrub to these topics. If it is empty, the broker verifies all its replicas.
	Topics []string `json:"topics,omitempty"`
}

// Status is the state of the scrub on one broker.
type Status struct {
	// Requested is the progress of the scrubs that clients have started.
	Requested Progress `json:"requested"`
	// Damaged lists the damage that the broker has found and not repaired yet. Repaired lists the most recent repairs
	// since the broker started.
	Damaged  []Damage `json:"damaged,omitempty"`
	Repaired []Damage `json:"repaired,omitempty"`
}

// Progress describes the requested scrubs since the broker last had none to do.
type Progress struct {
	// Running is true until all requested replicas have been verified and their repair has been attempted.
	Running bool `json:"running"`
	// Replicas and Bytes are the amount of requested work. ReplicasDone and BytesDone are the part that is finished.
	Replicas     int   `json:"replicas"`
	ReplicasDone int   `json:"replicasDone"`
	Bytes        int64 `json:"bytes"`
	BytesDone    int64 `json:"bytesDone"`
}

// State is the state of the repair of a damaged file.
type State string

// These are the states of a repair.
const (
	// Repairing means that the broker is about to copy the records from another replica.
	Repairing State = "repairing"
	// Waiting means that no replica has supplied the records yet, but one may, for example after its broker has
	// started. The broker keeps trying.
	Waiting State = "waiting"
	// Unrepairable means that the partition has no other replica, or that none has an intact copy of the records. The
	// operator must act.
	Unrepairable State = "unrepairable"
	// Repaired means that the file is intact again.
	Repaired State = "repaired"
)

// Damage describes the damage in one segment file of a replica.
type Damage struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Offsets lists the records that cannot be read, in ascending order. It is empty if only an index is damaged, or if
	// the whole replica is offline because its log could not be opened.
	Offsets []OffsetRange `json:"offsets"`
	// File is the path of the file on the broker.
	File string `json:"file"`
	// Reason describes the first defect in the file, such as a wrong checksum.
	Reason string `json:"reason"`
	// FoundAt is the time at which the broker found the damage. It is zero for an offline replica.
	FoundAt time.Time `json:"foundAt,omitzero"`
	State   State     `json:"state"`
	// Hint says what the broker is doing about the damage, or what the operator must do.
	Hint string `json:"hint"`
}

// OffsetRange is a range of offsets that includes both First and Last.
type OffsetRange struct {
	First int64 `json:"first"`
	Last  int64 `json:"last"`
}

// FormatOffsets formats ranges of offsets, for example as "17, 120-139".
func FormatOffsets(ranges []OffsetRange) string {
	var texts []string
	for _, r := range ranges {
		if r.First == r.Last {
			texts = append(texts, fmt.Sprint(r.First))
		} else {
			texts = append(texts, fmt.Sprintf("%d-%d", r.First, r.Last))
		}
	}
	return strings.Join(texts, ", ")
}

// Put stores a value in the tagged field.
func Put[T Query | Start | Status](tags *kmsg.Tags, value T) {
	extension.PutJSON(tags, extension.ScrubTag, value)
}

// maxPayload bounds the size of the tagged field in bytes.
const maxPayload = 16 << 20

// Get decodes the tagged field. It returns false if the field is missing, too large, or not a valid T.
func Get[T Query | Start | Status](tags *kmsg.Tags) (value T, ok bool) {
	return extension.GetJSON[T](tags, extension.ScrubTag, maxPayload)
}
