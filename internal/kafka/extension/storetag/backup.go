package storetag

import (
	"time"

	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// DescribeBackups asks a broker for the restore points in the store, and for the backups that this broker has run. The
// unfenced broker with the lowest ID runs the periodic backups, so clients ask that broker.
var DescribeBackups = rpc.Method[struct{}, BackupStatus]{Name: "describe-backups"}

// StartBackup makes a broker create a restore point in the background, and returns the ID of the point. DescribeBackups
// reports the progress and the result. If the broker is running a backup, the call fails with OPERATION_NOT_ATTEMPTED,
// because that point may lack records that the caller has just written.
var StartBackup = rpc.Method[struct{}, string]{Name: "start-backup"}

// BackupStatus is the result of DescribeBackups.
type BackupStatus struct {
	// URL is the location of the store. It is empty if the broker has no store.
	URL string `json:"url"`
	// IntervalMs and RetentionMs are moldau.backup.interval.ms and moldau.backup.retention.ms. The interval is 0 if
	// there are no periodic backups.
	IntervalMs  int64 `json:"intervalMs"`
	RetentionMs int64 `json:"retentionMs"`
	// Points lists the complete restore points, newest first. They name only the topics that the caller may describe.
	Points []RestorePoint `json:"points"`
	// StoreError says why the store could not be listed. Points is then the result of an earlier listing.
	StoreError string `json:"storeError,omitempty"`
	// Running describes the backup that the broker is running, if any.
	Running *BackupProgress `json:"running,omitempty"`
	// LastFailure describes the broker's last backup if that has failed.
	LastFailure *BackupFailure `json:"lastFailure,omitempty"`
}

// Newest returns the newest restore point that is not damaged, or nil if there is none.
func (s *BackupStatus) Newest() *RestorePoint {
	for i := range s.Points {
		if s.Points[i].Damage == "" {
			return &s.Points[i]
		}
	}
	return nil
}

// RestorePoint describes a consistent state of a cluster that can be restored from the store.
type RestorePoint struct {
	ID string `json:"id"`
	// Time is the age of the data: the point has all records that were committed before this time.
	Time time.Time `json:"time"`
	// Completed is the time at which the last upload ended.
	Completed time.Time `json:"completed"`
	ClusterID string    `json:"clusterId"`
	// Covered lists the topics whose records the point has. A restore creates the Uncovered topics without records.
	Covered   []string         `json:"covered"`
	Uncovered []UncoveredTopic `json:"uncovered"`
	// Partitions and Bytes measure the covered topics. Restore points share these bytes with the tier and each other.
	Partitions int   `json:"partitions"`
	Bytes      int64 `json:"bytes"`
	// Groups is the number of groups with offsets in covered topics.
	Groups int `json:"groups"`
	// Damage says why the description of the point cannot be read. Only ID and Time are valid in that case.
	Damage string `json:"damage,omitempty"`
}

// UncoveredTopic is a topic whose records are not in a restore point.
type UncoveredTopic struct {
	Topic string `json:"topic"`
	// Reason is a setting or an event, such as "remote.storage.enable=false" or "deleted during the backup".
	Reason string `json:"reason"`
}

// BackupProgress describes a running backup.
type BackupProgress struct {
	ID string `json:"id"`
	// Uploaded of Partitions partitions are completely in the store. Both are 0 until the uploads begin.
	Partitions int `json:"partitions"`
	Uploaded   int `json:"uploaded"`
}

// BackupFailure describes a backup that has failed.
type BackupFailure struct {
	ID    string    `json:"id"`
	Time  time.Time `json:"time"`
	Error string    `json:"error"`
}
