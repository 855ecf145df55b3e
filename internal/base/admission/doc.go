// Package admission makes a node's background work, such as compaction and SQL queries, yield to its producers.
//
// One Controller per node decides how much CPU time each Kind of work gets. The network layer measures with a Probe how
// long Produce requests wait before the node reads them. If too many wait, the Controller lowers the share of the CPUs
// that all background work may use together, down to a guaranteed minimum. The kinds divide that share fairly. Without
// producers there is no limit. core.go has these decisions.
//
// A limit on the average does not protect the tail latency, because a request can still arrive behind a burst of work.
// A goroutine therefore does its background work inside a Work, which also makes the kernel run other threads first.
// Child processes report their CPU time through package subprocess. A job that falls behind the producers notices that
// with a Backlog, and stops pausing.
//
// The package has no goroutine and no timer, and a Probe takes no lock. The models are CockroachDB's elastic CPU
// limiter and ScyllaDB's scheduling groups. See docs/internals/adr/0023-admission-control.md.
package admission
