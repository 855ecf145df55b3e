package storetag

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
