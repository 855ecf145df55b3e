// Package restart implements a node's part of a safe rolling restart. Before the node stops, a [Gate] waits until the
// active controller admits it. After the node has started, [CatchUp] tracks when it is in sync again.
//
// The controller makes the decision in controller.Core.MayStop. Apache Kafka leaves both steps to an operator or to the
// user's scripts.
package restart
