// Package liveness detects frozen brokers: processes that are stopped, and machines that have lost their power or their
// network. The connections of such a broker stay open, so its failure shows only as silence.
//
// Silence alone is weak evidence, because a slow disk also delays heartbeats, metadata fetches and Raft messages. It
// therefore only raises a suspicion, which a probe must confirm. Every node keeps one poll waiting at every voter. A
// voter probes the node by responding to that poll, and the node replies by sending its next poll. This exchange
// involves no disk and no event loop, and it uses a connection that the node has opened. It thus works wherever
// heartbeats work, and it costs almost nothing while no node is suspected.
//
//   - Detector is the core. It decides when to probe, and which brokers are frozen.
//   - Monitor is its shell on a controller. It holds the polls, and fences frozen brokers if the controller is active.
//   - Poller sends the polls of a node.
//
// Invariants:
//   - A broker is reported as frozen only if a majority of the voters have each probed it without a response.
//   - Time in which a controller itself was not scheduled does not count against a broker.
//   - If most brokers are silent at once, none is reported, because the fault is probably not theirs.
//   - A broker that sends no polls, such as an Apache Kafka broker, is never reported. Its session timeout applies.
//
// # Sick nodes
//
// A node can respond to every probe and still be unable to do its work. The package therefore also measures that work
// (ADR 30). A symptom is one such measurement: a disk that hangs or has become slow, a follower that has stopped
// fetching or has become slow, a process that gets no CPU, or a listener or object store that can no longer be reached.
//
//   - Sampler measures the symptoms that one node can see, twice per second.
//   - Poller adds them to its polls, so they too need no disk and no event loop.
//   - The function diagnose is the core that decides who is at fault. Monitor passes its result to the controller,
//     which demotes the sick nodes.
//
// A wrong decision costs a leader election. It loses no committed records, because their safety rests on leader epochs
// and the ISR. ADR 13 explains the design.
//
// Apache Kafka has no counterpart. The ideas are those of SWIM (Das et al., 2002) and Lifeguard (Dadgar et al., 2018).
package liveness
