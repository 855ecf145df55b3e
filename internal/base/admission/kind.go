package admission

// Kind is a kind of background work. All kinds that have work get equal shares of CPU time.
type Kind int8

// These are the kinds of background work.
const (
	Compaction Kind = iota
	Scrub
	// Move copies replicas between brokers or between log directories.
	Move
	// Upload writes to the object store, for tiered storage and for backups. Download reads from it.
	Upload
	Download
	Iceberg
	SQL
	Connect
	// Search reads records for the console and for the record browser of the REST API.
	Search
	// NumKinds is the number of kinds.
	NumKinds
)

// String returns the name of the kind in metrics and in the output of 'moldau doctor'.
func (k Kind) String() string {
	return [NumKinds]string{
		Compaction: "compaction", Scrub: "scrub", Move: "move", Upload: "upload", Download: "download",
		Iceberg: "iceberg", SQL: "sql", Connect: "connect", Search: "search",
	}[k]
}
