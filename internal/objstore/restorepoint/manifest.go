package restorepoint

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// ErrDamaged is matched by the error about an object of a restore point that is missing or cannot be decoded.
var ErrDamaged = errors.New("the restore point is damaged")

// idLayout is the time layout of the IDs of restore points, which therefore sort by age.
const idLayout = "20060102T150405.000Z"

// NewID returns the ID of a restore point whose backup starts at the given time.
func NewID(started time.Time) string { return started.UTC().Format(idLayout) }

// parseID returns the start time in an ID, or false if the text is not an ID.
func parseID(id string) (started time.Time, ok bool) {
	started, err := time.Parse(idLayout, id)
	return started, err == nil && NewID(started) == id
}

// Manifest describes a complete restore point.
type Manifest struct {
	storetag.RestorePoint
	Metadata Object   `json:"metadata"`
	Parts    []Object `json:"parts"`
	// Retention is recorded because it may come from the configuration files, which are not in the point.
	Retention *Retention `json:"retention,omitempty"`
}

// Retention holds retention.ms, retention.bytes and cleanup.policy of a topic, or the brokers' defaults for them.
type Retention struct {
	Ms     int64  `json:"ms"`
	Bytes  int64  `json:"bytes"`
	Policy string `json:"policy"`
}

// Object refers to an object of a restore point.
type Object struct {
	Name   string `json:"name"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

// Report describes a finished restore.
type Report struct {
	Point storetag.RestorePoint
	// Unknown says why this broker cannot describe the restore. The report then has only the ID of the point.
	Unknown string
	// FewerReplicas lists the topics whose replication factor was lowered to the number of brokers.
	FewerReplicas []string
	// AbortedPrepared has the transactional ID and the prepared state of each open transaction with two-phase commit.
	AbortedPrepared []string
	// Mirrored lists the topics that a mirror was copying. They are restored as ordinary topics.
	Mirrored []string
	// HasConnectors and HasQueries are true if the nodes' Connect workers and SQL engines have state in the point.
	HasConnectors, HasQueries bool
	// Journal is nil unless the restore has found a journal of diskless topics, or has expected one.
	Journal *JournalReport
}

// JournalReport describes the records of diskless topics that are newer than the restore point.
type JournalReport struct {
	// Recovered names each topic that has such records, with the number of their offsets.
	Recovered []string
	// Transactional lists the topics whose recovered records include transactions.
	Transactional []string
	// Settings describes each setting that a topic has from the journal, because that of the point would delete more.
	Settings []string
	// Missing describes the records that are known to be lost, with the reasons.
	Missing []string
	// LastWrites names each old broker with the time of its last journal object. Its later records are lost.
	LastWrites []string
}

// formatVersion is the version of the manifest and of the objects that it refers to.
const formatVersion = 1

// envelope is the content of manifest.json.
type envelope struct {
	Version  int             `json:"version"`
	SHA256   string          `json:"sha256"`
	Manifest json.RawMessage `json:"manifest"`
}

func checksum(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

func (m *Manifest) encode() ([]byte, error) {
	text, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	return json.Marshal(envelope{formatVersion, checksum(text), text})
}

// decodeManifest parses the manifest of the point with the given ID.
func decodeManifest(id string, data []byte) (*Manifest, error) {
	var e envelope
	if err := json.Unmarshal(data, &e); err != nil {
		return nil, err
	}
	if e.Version != formatVersion {
		return nil, fmt.Errorf("it has the format version %d, and this version of Moldau reads only %d",
			e.Version, formatVersion)
	}
	if checksum(e.Manifest) != e.SHA256 {
		return nil, errors.New("its checksum is wrong")
	}
	m := new(Manifest)
	if err := json.Unmarshal(e.Manifest, m); err != nil {
		return nil, err
	}
	if m.ID != id {
		return nil, fmt.Errorf("it belongs to the point %q", m.ID)
	}
	return m, nil
}
