// Package sim contains the code shared by the two cluster simulations. Package nodes simulates complete nodes with real
// clients, and package cores simulates only the state machines.
//
// [Seeds] selects the simulation runs. A [Checker] observes the internal state of the nodes during a run and reports
// violated invariants. The results that clients observe are checked by test/harness/history. The mutation test in this
// package plants bugs in the broker to verify that the simulations detect them.
//
// docs/internals/reliability/simulation.md describes how to run the simulations and what they do not cover.
//
// The counterpart in Apache Kafka is RaftEventSimulationTest, which covers only the quorum.
package sim
