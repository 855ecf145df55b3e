// Package moldautest runs a real Kafka broker inside a Go test. The broker is Moldau itself, not a fake. It starts in
// milliseconds and stops when the test ends.
//
//	func TestBilling(t *testing.T) {
//		b := moldautest.Start(t, moldautest.WithTopic("orders", 3), moldautest.WithTopic("bills", 1))
//		go runBilling(t.Context(), b.Addrs()) // Your code, with any Kafka client.
//		b.Produce("orders", "one beer")
//		b.WantRecords("bills", `{"bill": "one beer"}`)
//	}
//
// Create every topic that your code writes to. Some clients, including franz-go, do not create topics by default.
//
// Each test gets its own broker, so tests can run in parallel. By default, the broker keeps its data in memory and
// listens on a free loopback port. [WithTempDir] stores the data in a temporary directory instead. [WithVirtualNetwork]
// replaces sockets with an in-memory network, so that the broker and its clients can run in a [testing/synctest]
// bubble. In a bubble, days pass in a fraction of a second, which makes it easy to test session timeouts, retention and
// offset expiration.
//
// [StartCluster] starts several brokers that replicate to each other. Use it to test how a program behaves during a
// failover, which takes a second or two.
//
// Transactions and compaction work without any configuration. Package [moldau.dev/moldau/moldautest/registrytest] adds
// a schema registry. The REST proxy and the console are not available.
//
// A test can simulate these failures:
//
//   - [Broker.Inject] makes requests fail, delays them, or drops their responses.
//   - [Broker.Stop], [Broker.Kill] and [Broker.PowerFailure] take the broker down, and [Broker.Start] restarts it with
//     the data that survived.
//   - [Broker.FillDisk] and [Broker.FailSync] make its disk fail.
//
// The broker logs to the test's output, which go test shows with -v or when the test fails. If a broker stops
// unexpectedly, the test fails.
//
// Brokers use Kafka's default configuration with a few exceptions: __consumer_offsets has one partition, the first
// rebalance of a group does not wait for more members, and a cluster detects a dead broker after two seconds. Use
// [WithConfig] to change any setting. A setting that is misspelled or has no effect fails the test.
package moldautest
