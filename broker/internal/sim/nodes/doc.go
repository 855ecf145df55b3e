// Package nodes simulates clusters of whole nodes, with franz-go as their clients, on a network and
// disks in memory and in the time of testing/synctest. It has tests only.
//
// A seed chooses a layout and rounds of faults, which strike while workloads run. There are four tables,
// and a new feature of the broker is a row in some of them:
//
//	workloads   what clients do, and what they may expect in the end
//	faults      what goes wrong for a while
//	recovered   what holds within a bound when nothing goes wrong any more
//	atRest      what holds within a bound when the clients have gone, too
//
// What holds at all times is the business of a sim.Witness.
//
// A seed does not choose the order in which goroutines run: a failure may need several tries to come
// again. Time stands still while anybody waits for a sync.Mutex, so nothing here lets time pass where
// one may be held: in a disk's operation. franz-go holds some across requests, so the tests need the build tag
// synctests, with which it makes them of channels.
package nodes
