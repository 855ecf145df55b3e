// Package mongodb copies change streams from MongoDB into Kafka, and records from Kafka into MongoDB. It accepts the
// class names and settings of MongoDB's Kafka connector, and has the same records and offsets.
//
// Invariants:
//   - A connection depends only on the settings. The authentication mechanisms that would use the worker's own cloud
//     credentials are rejected, and the driver never opens a file.
//   - The values of a record are compared with $eq, so a record cannot inject a query operator.
package mongodb
