// Package sim is what the two simulations of a cluster share: package nodes, of whole nodes with
// real clients, and package cores, of the state machines alone.
//
// Seeds says which histories are lived through. A Witness is shown the insides of nodes while they
// do, and tells what must never be; what clients are told is judged by test/harness/history. The test of
// this package plants bugs in the broker, to show that the simulations find them.
//
// docs/reliability/simulation.md says how to run them, and what they do not cover.
//
// In Apache Kafka: RaftEventSimulationTest, for the quorum only.
package sim
