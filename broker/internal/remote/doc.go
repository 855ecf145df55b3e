// Package remote has no code. Its subpackages are the parts of the broker that use the object store.
//
//   - tiering copies old records to the store, and removes them from disk (ADR 15).
//   - diskless uploads the batches of diskless topics, and has their leaders append references to them (ADR 25).
//   - backup creates restore points, and restores a new cluster from one (ADR 16). It also writes a journal of the
//     committed diskless batches. A restore replays that journal, and so does a partition that has lost all replicas.
//   - tables supplies package lake with the records of the topics that have an Iceberg table (ADR 17).
//   - cache has the files in which tiering and diskless keep the records that they have downloaded.
package remote
