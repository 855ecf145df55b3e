// Package task is the core of stream processing. It has the operators, and the task that runs them for one partition.
//
// A Builder connects operators into a Topology. Keys and values have the type any, and nil stands for null. The public
// package streams adds Go's types on top of this interface, and SQL uses it directly.
//
// A Task is a deterministic state machine without goroutines, clocks or I/O. Its shell passes it fetched records and
// the time. The task writes to the stores and to the output that the shell provides. Package instance is the shell that
// connects to a cluster, and package driver is the shell for tests.
//
// Several parts of a task wait for the tasks before it. They share these terms (progress.go):
//
//   - A flow leads from an input topic of an application to a topic that the application writes.
//   - A round follows the records that existed at one moment along the flows, until their effects have arrived.
//   - A target is the offset that the readers of a partition must reach in a round.
//   - The bound of a round is the lowest event time of the effects that the round has not waited for.
//
// Invariants:
//
//   - Between two calls, the stores, the output and Task.Offsets describe the same point in the input. A shell that
//     commits all three atomically processes each record exactly once.
//   - A task that is rebuilt from its changelogs and its committed offsets behaves like the task that wrote them.
//   - A record that is dropped or that fails is always reported to the Host.
//   - With Config.AlignTime, no clock passes a record that is known to be on its way to its operator.
//
// In Apache Kafka: StreamTask, PartitionGroup, InternalTopologyBuilder, and the processors in kstream.internals.
package task
