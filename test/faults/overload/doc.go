// Package overload checks that a cluster fences no live broker while the CPUs of its machine are saturated. Run it with
// "make overload".
//
// Three combined nodes with default settings run as processes on loopback addresses, under a light load with acks=all.
// Busy loops compete with them for the CPUs. The test prints the CPU utilization and the load average once per minute,
// as well as every log line about a late response to a probe, which shows how close a broker came to being fenced.
//
// A second test checks that no healthy node is demoted while the clients overload the cluster, evenly or not, and
// during rolling restarts and drains.
//
// The tests require Linux, and run only if the -duration flag is set.
package overload
