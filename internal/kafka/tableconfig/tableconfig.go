// Package tableconfig defines the typed settings of Iceberg tables. Package config builds them from its keys. They have
// their own package so that the table writer does not depend on the key tables.
package tableconfig

import "time"

// Mode is a value of iceberg.mode.
type Mode string

// These are the ways in which records become rows.
const (
	Append   Mode = "append"
	Upsert   Mode = "upsert"
	Debezium Mode = "debezium"
)

// Topic holds the settings of a topic's Iceberg table.
type Topic struct {
	Enabled bool // iceberg.enable
	Mode    Mode // iceberg.mode
	// PartitionBy is iceberg.partition.by, with the value auto resolved. It is empty for an unpartitioned table.
	PartitionBy    []PartitionField
	UsesSchemas    bool          // iceberg.schema.enable
	CommitInterval time.Duration // iceberg.commit.interval.ms
	// SnapshotRetention is iceberg.snapshot.retention.ms, but at least MaintenanceInterval.
	SnapshotRetention time.Duration
	// MaintenanceInterval is the time between two rounds of merging files and removing unused ones.
	MaintenanceInterval time.Duration
}

// PartitionField is one element of iceberg.partition.by.
type PartitionField struct {
	// Column is the name of the source column. The names of nested fields are separated by dots.
	Column string
	// Transform has the form of the Iceberg specification, such as "identity", "day" or "bucket[16]".
	Transform string
}

// Broker holds a broker's settings for Iceberg tables.
type Broker struct {
	Catalog Catalog
}

// Catalog holds the keys moldau.iceberg.catalog.*. URL is empty if the built-in catalog is used.
type Catalog struct {
	URL, Warehouse, Namespace           string
	Token, Credential, OAuth2URL, Scope string
}
