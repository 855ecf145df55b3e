package storetag

import "moldau.dev/moldau/internal/kafka/extension/rpc"

// Tables asks a broker for its view of the Iceberg tables. The result has only the tables of topics that the caller may
// describe. It needs no permission on the cluster.
var Tables = rpc.Method[TablesArgs, BrokerTables]{Name: "tables"}

// TablesArgs are the arguments of Tables.
type TablesArgs struct {
	// Topic selects one table. If it is empty, the result lists all tables, but without Columns, LastRowError,
	// Partitions and Catalog.
	Topic string `json:"topic,omitempty"`
}

// BrokerTables is the result of Tables.
type BrokerTables struct {
	Tables  []TableStatus `json:"tables"`
	Catalog Catalog       `json:"catalog,omitzero"`
}

// Catalog describes the Iceberg REST catalog in which query engines find the tables.
type Catalog struct {
	// URL has no credentials. It is empty if the built-in catalog is used and the broker does not serve it.
	URL       string `json:"url"`
	Namespace string `json:"namespace"`
	Warehouse string `json:"warehouse,omitempty"`
	// External is true if moldau.iceberg.catalog.url is set.
	External      bool `json:"external"`
	RequiresLogin bool `json:"requiresLogin"`
}

// TableStatus is one broker's view of a table and of the partitions that it leads.
type TableStatus struct {
	Topic string `json:"topic"`
	// Mode is the value of iceberg.mode.
	Mode string `json:"mode"`
	Table
	TableLag
	// NumPartitions counts all partitions of the topic, and LedPartitions those that the broker leads.
	NumPartitions int              `json:"numPartitions"`
	LedPartitions int              `json:"ledPartitions"`
	Partitions    []TablePartition `json:"partitions,omitempty"`
	// Error says why the broker cannot write to the table. Warnings describe problems that do not stop the table.
	Error    string   `json:"error,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// KeepsLostChanges reports whether a table of upserts has applied changes that its topic has lost. Its rows can then
// differ from the topic's latest values until it is rebuilt.
func (s *TableStatus) KeepsLostChanges() bool { return s.Mode != "append" && s.LostOffsets > 0 }

// TableLag shows how far a table is behind its topic.
type TableLag struct {
	// LagRecords is the sum of TablePartition.LagRecords.
	LagRecords int64 `json:"lagRecords"`
	// LagMs is the time in milliseconds since the table last had all stable records. It is 0 if LagRecords is 0.
	LagMs int64 `json:"lagMs"`
	// RetentionHeld is true if a leader or a follower keeps expired records because they are not yet in the table.
	RetentionHeld bool `json:"retentionHeld"`
}

// TablePartition is the progress of a table in one partition, as the partition's leader sees it.
type TablePartition struct {
	Partition   int32 `json:"partition"`
	Leader      int32 `json:"leader"`
	LeaderEpoch int32 `json:"leaderEpoch"`
	// TableOffset is the first offset that is not yet in the table. StableOffset is the last stable offset.
	TableOffset  int64 `json:"tableOffset"`
	StableOffset int64 `json:"stableOffset"`
	// LagRecords counts the offsets in the log from TableOffset to StableOffset.
	LagRecords    int64 `json:"lagRecords"`
	RetentionHeld bool  `json:"retentionHeld"`
}

// Table describes the Iceberg table of a topic, as one broker has last seen it.
type Table struct {
	// Location is the URL of the table's directory in the store. MetadataLocation is the URL of its current metadata
	// file. Both are empty until the table exists.
	Location         string `json:"location"`
	MetadataLocation string `json:"metadataLocation"`
	// SequenceNumber grows with each snapshot, so it shows which broker has the newest view. It is 0 before the first
	// snapshot.
	SequenceNumber int64 `json:"sequenceNumber"`
	// CommittedMs is the time of the current snapshot in Unix milliseconds, or 0.
	CommittedMs int64 `json:"committedMs"`
	Snapshots   int   `json:"snapshots"`
	// Rows is the number of rows in the data files. In a table of upserts, it includes replaced and deleted rows until
	// a merge removes them.
	Rows int64 `json:"rows"`
	// ErrorRows is the number of records that were ever stored as raw bytes because they could not be decoded.
	ErrorRows int64 `json:"errorRows"`
	// LastRowError describes the newest of these records. It may quote record data, so it requires READ on the topic.
	LastRowError string `json:"lastRowError,omitempty"`
	// MissingOffsets counts the offsets that were deleted from the topic before they reached the table.
	MissingOffsets int64 `json:"missingOffsets"`
	// LostOffsets counts the offsets that the topic has lost after they reached the table, in a restore or an unclean
	// election. The table keeps their effects.
	LostOffsets int64 `json:"lostOffsets"`
	// LastSkipMs is the time in Unix milliseconds at which ErrorRows, MissingOffsets or LostOffsets last grew, or 0.
	LastSkipMs int64 `json:"lastSkipMs,omitempty"`
	// SizeBytes is the size of the data files and delete files of the current snapshot.
	SizeBytes   int64 `json:"sizeBytes"`
	DataFiles   int64 `json:"dataFiles"`
	DeleteFiles int64 `json:"deleteFiles"`
	// Columns lists the top-level columns. It reveals the schema, so it requires READ on the topic.
	Columns []Column `json:"columns,omitempty"`
	// PartitionedBy is the current partition spec in the syntax of iceberg.partition.by.
	PartitionedBy string `json:"partitionedBy"`
}

// Column is a column of a table.
type Column struct {
	Name string `json:"name"`
	// Type is an Iceberg type, such as "long" or "list<string>".
	Type string `json:"type"`
}
