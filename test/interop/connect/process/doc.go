// Package process tests Kafka Connect workers as real processes: the isolation of tasks, the permissions of connectors,
// and the failover between workers. Its tests need the build tag e2e and the flag -binary.
package process
