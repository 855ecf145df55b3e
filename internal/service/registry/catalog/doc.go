// Package catalog contains the logic of the schema registry. A [State] is the immutable result of replaying the topic
// _schemas up to some record. A [View] handles one request on a State and collects the records that the request
// produces. The result of the request is valid only if those records are appended directly after the last replayed
// record.
//
// The package maintains these invariants:
//
//   - Within a context, an ID identifies one schema. The ID is not reused after a permanent delete, unless a user
//     imports another schema with that ID.
//   - Replaying the compacted topic results in the same state as replaying the full topic.
//   - The records have the format of Confluent's registry (see docs/internals/formats/schemas.md).
//
// The package uses no clock, locks or I/O, and knows nothing about HTTP or authorization.
package catalog
