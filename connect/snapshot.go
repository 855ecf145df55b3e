package connect

// SnapshotRequest asks a running source to read the existing rows of tables again, or controls such a snapshot. Users
// send it with 'moldau connectors snapshot'.
type SnapshotRequest struct {
	// ID is unique. PreviousID is the ID of the connector's request before this one, or "" if there was none.
	ID         string         `json:"id"`
	PreviousID string         `json:"previousId,omitempty"`
	Action     SnapshotAction `json:"action"`
	// Tables holds names or regular expressions. SnapshotStop without tables applies to all of them.
	Tables []string `json:"tables,omitempty"`
	// Condition selects the rows that SnapshotStart reads, and may be empty. The worker does not check it.
	Condition string `json:"condition,omitempty"`
}

// SnapshotAction says what a SnapshotRequest does.
type SnapshotAction string

// These are the actions. SnapshotPause and SnapshotResume apply to all tables.
const (
	SnapshotStart  SnapshotAction = "start"
	SnapshotStop   SnapshotAction = "stop"
	SnapshotPause  SnapshotAction = "pause"
	SnapshotResume SnapshotAction = "resume"
)
