// Package table reads and changes Iceberg tables of format version 2.
//
// A Catalog loads a Table, which is an immutable view of one version of the metadata. A Change leads to the next
// version, and a catalog accepts it only if no other writer has changed what it depends on. StoreCatalog is the
// built-in catalog, and RESTCatalog is a client for an external one. A Draft collects the files of a future snapshot.
// It can be applied to a newer Table after a conflict, without writing its files again.
//
// # Removing files safely
//
// A writer creates files before it commits them, so a file that no snapshot refers to may still be needed. Iceberg's
// own tools assume that no writer takes longer than three days. This package makes no assumption about time:
//
//  1. The name of each file holds its base, which is the table's sequence number when the Draft began.
//  2. Each commit raises the table's fence to the sequence number of the oldest snapshot that it retains.
//  3. A Draft whose base is below the fence cannot be committed.
//  4. RemoveUnused deletes only files that are below the fence and that no snapshot refers to.
//
// Schemas, transforms and manifests come from github.com/apache/iceberg-go. The table metadata does not (ADR 17). The
// format is specified at https://iceberg.apache.org/spec/.
package table
