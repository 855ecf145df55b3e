// Package cluster injects machine-level faults into a cluster of real processes and verifies the results that real
// clients observe. Run it with "make cluster".
//
// Each node runs on its own host, which consists of a network namespace on a bridge and an ext4 file system. franz-go,
// librdkafka and the Java client write to and read from every partition while faults are injected one at a time. After
// each fault, the cluster must recover. Package history then checks the clients' observations, and the files of all
// replicas are compared.
//
// A second test, "make sick", injects the faults that leave a node running, and compares the outages with those of
// Apache Kafka.
//
// The test runs in its own network, mount and PID namespaces and keeps its disks in memory. No packet can leave these
// namespaces, and the kernel removes all resources when the test exits for any reason. This requires Linux and root, so
// the test runs only if the -binary flag is set.
//
// A killed process keeps its written data in the page cache, so this package does not test power failures.
//
// The counterparts in Apache Kafka are the system tests replication_test.py and reassign_partitions_test.py.
package cluster
