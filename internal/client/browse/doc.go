// Package browse reads topics the way people look at them: without a group, from an offset or a
// time, merged by time, by key, or two side by side. It speaks only Kafka's protocol.
//
// A Browser holds what all reads of a process share: their bounds, and the Index of keys. A Conn is
// one user's way to the cluster. A Reader goes through the partitions of a Query and gives what the
// query has made of each record; its Cursor lets another reader, anywhere, go on from there.
//
// What always holds: a cursor is neither ahead of a record that was not given nor behind one that
// was; no reader waits for offsets that hold no record; a reader that is not asked fetches nothing
// and holds a few MiB, but for the one whose turn it is to have large records; together they take at
// most their quota of bytes, and a quarter of the processors.
//
// It does not know what records mean (serde). In Apache Kafka: KafkaConsumer after assign, and
// CompletedFetch.
package browse
