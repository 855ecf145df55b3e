// Package records serves the APIs that read and write records: Produce, Fetch, ListOffsets, OffsetForLeaderEpoch,
// DeleteRecords, InitProducerId and DescribeProducers.
//
// The handlers translate between the wire protocol and package replica. They resolve topic IDs, apply each API's
// version rules, and convert errors to error codes. Package replica implements the partition logic. Produce and Fetch
// receive the raw network request because they are performance-critical. The other APIs use typed handlers.
//
// There is one file per API. In Apache Kafka: the handlers of kafka.server.KafkaApis.
package records
