// Package connect defines connectors for Moldau's Kafka Connect worker. A source connector copies data from another
// system into Kafka, and a sink connector copies records from Kafka into another system.
//
// A connector is a type that implements [Source] or [Sink], and a [Plugin] that declares its class name and its
// settings. The worker does everything else: it serves the REST API, distributes tasks, applies transforms and
// converters, stores offsets, and restarts a task that has failed.
//
// Package connecttest tests a connector against crashes without a broker. Package connectworker builds a worker that
// includes it. The program examples/connector shows all three.
//
// # Tasks
//
// A connector runs as one or more tasks, at most as many as its tasks.max setting allows. Each task is one value of the
// connector's type, in its own process. The worker calls its methods from one goroutine at a time. If a method returns
// an error, the worker closes the task, reports the error, and later starts a new task from the last stored offsets.
//
// All tasks receive the same configuration. The tasks of a source divide their work with [Task.Owns]. The tasks of a
// sink receive different Kafka partitions.
//
// # Data
//
// Keys, values and headers are [Data]: a value with an optional [Schema]. The model is that of Kafka Connect, so
// converters write the same bytes as in a Java worker.
//
// In Apache Kafka: the module connect-api.
package connect
