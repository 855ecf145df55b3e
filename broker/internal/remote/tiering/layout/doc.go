// Package layout maps remote segments to the objects of a store.
//
// Apache Kafka leaves this mapping to a plug-in. Moldau implements the layouts of two plug-ins and has none of its own,
// so that a tier can move between Kafka and Moldau without being copied:
//
//   - Kafka's LocalTieredStorage stores each file of a segment unchanged. Moldau uses this layout in directories.
//   - Aiven's plug-in stores the batches, the concatenated indexes and a manifest, and can compress and encrypt them.
//     Moldau uses this layout in buckets.
//
// The content of an object is not trusted. docs/internals/formats/remote-segments.md describes both layouts.
package layout
