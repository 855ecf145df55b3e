// Package cluster does to processes what happens to machines, and judges the
// cluster by what real clients are told: `make cluster`.
//
// Each node has a host: a network namespace on a bridge, and an ext4 file system
// of its own. franz-go, librdkafka and the Java client write to every partition and
// read all of them while one fault after the other strikes. After each the cluster
// has to come to rest, and then package history judges, and the files of all
// replicas are compared.
//
// The test runs inside network, mount and process namespaces of its own, with its
// disks in memory: no packet can leave, and however it ends, the kernel takes away
// all that it has made. That needs Linux and root, so it runs only if asked to.
//
// A killed process loses nothing that it has written; power failures are not here.
//
// In Apache Kafka: the system tests replication_test.py and reassign_partitions_test.py.
package cluster
