// Package objectstore implements the S3 sink connectors of Confluent and Aiven.
//
// The records of one Kafka partition are encoded at once, and collected in a batch. A batch covers a range of offsets,
// and sorts its records into groups, for example one for each hour. Each group becomes one object, or up to three if
// keys and headers are stored separately. Batches move from memory to a temporary file when memory is scarce. The
// objects are compressed only while they are uploaded, so a waiting group needs no compressor and no Parquet writer.
//
// # Exactly-once delivery
//
// The end of a batch may depend on the clock and on memory, so a restarted task would not choose the same objects
// again. A task therefore stores a plan before it uploads a batch. The plan names the objects, and assigns each offset
// to one of them. The next owner of the partition starts at the latest plan and follows it. These invariants hold:
//
//   - The plans of a partition have consecutive numbers, and a conditional write admits one plan for each number.
//   - A plan is stored only after all objects of the previous plan exist.
//   - An object is uploaded only after its plan was stored and was then seen to be the latest one.
//   - No offset within a plan is committed to Kafka before all objects of that plan exist.
//
// A previous owner that was only paused can therefore do no more than upload the same records under the same name.
package objectstore
