// Package catalog is the core of the schema registry. A [State] is the replay of the topic _schemas
// up to some record, and never changes. A [View] answers one request from it, and collects the
// records that must be appended, right behind that record, for the answer to hold.
//
// What always holds: within a context an id stands for one schema, also after that one has been
// deleted for good, unless somebody imports another under it; a compacted topic replays to the
// same state as the whole one; the records are those of Confluent's registry (docs/formats/schemas.md).
//
// It has no clock, lock or I/O, and knows neither HTTP nor who asks.
package catalog
