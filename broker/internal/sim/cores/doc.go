// Package cores simulates a cluster of the state machines alone: controller, metadata, partition, fetcher
// and leaderepoch, in one loop on one goroutine. A seed decides everything, so a failure comes again at once,
// and takes milliseconds. It has tests only.
//
// The shells around the cores are models: a log is a slice, and the quorum a list of batches of which a
// failover loses what is not committed. Package nodes has the real ones, and package quorum a simulation of
// raft. In return the world is harsher here: single messages are lost and overtake each other, processes
// stand still with their timers, and each has a clock that jumps. And the checks see more: whenever records or
// metadata are committed, every replica that could be elected must have all committed records.
package cores
