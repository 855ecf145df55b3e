// Package streams is Kafka Streams for Go. It reads Kafka topics, transforms, aggregates and joins their records, and
// writes the results to other topics. By default, each record affects the results exactly once, even after a crash.
//
// An application is an ordinary Go program. It needs no cluster of its own, only a broker with streams groups
// (KIP-1071): Moldau, or Apache Kafka 4.2 or later. To scale out, start the program more than once.
//
//	t := streams.New("word-count")
//	lines := streams.From[string, string](t, "lines")
//	words := streams.FlatMap(lines, func(_, line string) iter.Seq[string] { return strings.FieldsSeq(line) })
//	streams.GroupBy(words, "by-word", func(_, word string) string { return word }).Count("counts").To("word-counts")
//	err := t.Run(ctx, streams.Config{Brokers: []string{"localhost:9092"}})
//
// The first four lines describe a [Topology], and [Topology.Run] runs it until the context ends. Package
// moldau.dev/moldau/streams/streamstest runs the same topology in a test, without a broker.
//
// # Operators
//
// A [Stream] is a sequence of events. A [Table] holds the latest value of each key. A Go method cannot have type
// parameters, so an operator that introduces a type is a function, and all others are methods.
//
//   - Read: [From], [TableFrom], [GlobalTableFrom].
//   - Transform a stream: [Stream.Filter], [Map], [FlatMap], [Stream.Merge], [Stream.ToTable].
//   - Read and set headers and times: [MapRecords], [Stream.FilterRecords], [Stream.SetHeaders], [Stream.SetTime].
//   - Change the key: [Repartition], [SelectKey].
//   - Aggregate a stream: [Stream.GroupByKey] or [GroupBy], and then [GroupedStream.Count], [GroupedStream.Reduce] or
//     [Aggregate].
//   - Aggregate by time: [GroupedStream.WindowedBy], and then [WindowedStream.Count], [WindowedStream.Reduce],
//     [AggregateWindows] or [AggregateSessions]. Continue with [WindowedTable.Final] and [MapWindows].
//   - Transform a table: [Table.Filter], [MapTable], [GroupTable], [Table.Materialize], [Table.ToStream].
//   - Join: [Join] for two streams, [JoinTable] and [JoinGlobal] for a stream and a table, and [JoinTables] and
//     [JoinForeignKey] for two tables. In the left and outer variants, a side that can be missing is a pointer.
//   - Receive late records: [WindowedStream.Late], [Stream.Late].
//   - Keep your own state and timers for each key: [Process], [ProcessWithTimers].
//   - Write: [Stream.To], [Stream.ToEach], [Stream.ForEach].
//
// To branch, pass one stream to several operators.
//
// Most operators with a topic or a store take one optional struct as their last argument. The struct has the types of
// the keys and values, so the compiler checks its codecs and functions. A source infers its own types from it:
//
//	orders := streams.From(t, "orders", streams.StreamOptions[string, Order]{EventTime: placedAt})
//	orders.To("archive", streams.Codecs[string, Order]{Value: avroCodec})
//
// The work is divided into tasks, one for each partition. A task calls your functions in the order of its records, but
// different tasks run concurrently if [Config] has several threads. A function must not modify its arguments, except
// for an aggregate, because other operators may receive the same pointers, slices and maps.
//
// # Names and state
//
// Every operator that keeps state or creates a topic takes a name. The name identifies the data between versions of
// the application, so you can add and reorder operators without losing it. Names must be unique in a topology, and may
// contain letters, digits, '.', '_' and '-'.
//
// State is kept in a local database, and is backed up in the topic <application>-<name>-changelog. The application
// creates these internal topics itself. Create the input, output and dead-letter topics before you start it.
//
// Before a new version starts, its topology is compared with the running one. A change that would lose state is
// refused, unless [Config] allows it.
//
// # Queries
//
// [Topology.Start] returns an [Instance], through which a program reads the committed state of the whole application.
// [Table.Get] reads one key, and [Table.Scan] reads all keys, a range or a prefix. Windowed and global tables have the
// same methods. [Windows.Retention] keeps closed windows for them. A handler that takes a [Queryable] can be tested
// without a broker. [Instance.Readiness] tells a load balancer when the instance has restored its state.
//
// # Codecs
//
// The Go type of a key or a value selects its encoding. A named type such as "type UserID string" is encoded like its
// underlying type, and a pointer like the value that it points to.
//
//	Go type              Encoding                          Java
//	string               the bytes of the string           Serdes.String
//	[]byte               unchanged                         Serdes.ByteArray
//	int64, int           8 bytes, big-endian               Serdes.Long
//	int32, int16, int8   4, 2 or 1 bytes, big-endian       Serdes.Integer, Serdes.Short
//	unsigned integers    like the signed type of the size
//	float64, float32     IEEE 754, big-endian              Serdes.Double, Serdes.Float
//	bool                 1 byte                            Serdes.Boolean
//	*somepb.Message      Protobuf, without a schema ID
//	all other types      JSON
//
// A type that JSON cannot write and read back, such as a struct without exported fields, makes the topology invalid.
// Other unexported fields are ignored, so export every field of an aggregate or of the state of [Process].
// A type needs a codec only where it is written to a topic or a store.
//
// For another encoding, implement [Codec], or use package moldau.dev/moldau/streams/registry for Avro, Protobuf and
// JSON Schema with a schema registry. An operator uses the first of these codecs:
//
//  1. The one in its own last argument, such as [Codecs] or [StreamOptions].
//  2. The one of the previous topic or store, if the type has not changed since then.
//  3. The one that [UseCodec] has set for the type.
//  4. The default in the table above.
//
// # Null
//
// A Kafka key or value can be null. A nil pointer, slice, map or interface is null, in both directions. For any other
// type, a function receives null as the zero value, and the record keeps its null until an operator replaces it. For
// example, [Stream.Filter] passes a null value on as null, but [Map] turns it into the result of its function. To tell
// null from zero, or to delete a key from a table, use a pointer type such as *string or *Order.
//
// # Time
//
// Windows, joins and timers use event time. That is the timestamp of a record, or the result of
// [StreamOptions.EventTime]. The stream time of an operator is the highest event time that it has seen in its task. A
// window closes when stream time passes the end of the window plus its grace period. A record for a closed window is
// late, and is dropped. [WindowedStream.Late] and [Stream.Late] return such records as a stream, and
// [LateRecordsTopic] writes those of all operators to one topic.
//
// Stream time never passes a record that is still on its way. It waits for the other partitions of a repartition topic,
// for the other input of a join, for results that an earlier operator holds back, and for the Go applications and SQL
// queries that write the input. If the producers write in the order of time, no record is late, however long the
// backlog is. This delays a final result by about a second. [KafkaStreamsSemantics] turns it off. The timers and
// the expiry of a single key in [Process] do not wait: they run before any record of that key with a later timestamp.
//
// If no records arrive, the stream time of an operator that holds back a result advances with the wall clock after the
// [IdleTimeout]. The last window therefore closes without a later record.
//
// # Order
//
// The results of [GroupedStream.Reduce], [Aggregate], [Process] and [Stream.ToTable] depend on the order of their
// records, with and without windows. After a repartition, the records of a key come from several tasks. These operators
// therefore receive them in the order of their times, which delays them by about a second. The records of one source
// partition keep their order, and none is dropped. The same applies to a table that [JoinTable] reads.
//
// The output of another Go application or SQL query is sorted too if that has changed the keys or the number of
// partitions. Only the timestamps decide in that case. Other topics are processed at once, in the order of their
// offsets. Each stream that leads to one of these operators has a store for the waiting records, whose name ends with
// "-sort-buffer".
//
// # Errors
//
// A record fails if it cannot be decoded or encoded, if a function panics, or if a function returns an error. [TryMap],
// [TryFlatMap], [Stream.TryFilter], [MapRecords], [Stream.SetTime], [Process] and [Stream.ForEach] take functions that
// return errors.
//
// By default, a failure stops the application with a [RecordError], and the record is processed again at the next
// start. The alternatives are [SkipFailures] and [DeadLetterTopic]. With these, the record only goes no further than
// the operator that failed: the effects of earlier operators and other branches stay. For a temporary failure of
// another service, return [ErrUnavailable].
//
// As in Kafka Streams, some operators drop records by design, for example late records, records with a null key, and
// records without a partner in an inner join. They are not failures, but they are counted in the metrics with their
// reason.
//
// # Exactly-once processing
//
// Output, changes of state and input offsets are committed in one Kafka transaction. Consumers of the output must use
// isolation.level=read_committed. After a crash, the functions are called again for the records since the last commit,
// so their effects outside of Kafka can be repeated.
//
// # Compatibility with Java
//
// Internal topics have the names and formats of Kafka Streams. A Java application whose stores have names can be
// stopped and continued as a Go program, and back. The two must never run at the same time. The guide
// docs/guides/streams-for-java-users.md has the steps, and maps the Java API to this package.
package streams
