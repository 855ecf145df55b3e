// Package connect has no code. Its subpackages are Kafka Connect (ADR 18), and use only the Kafka protocol. The public
// package connect defines the data model and the interfaces of connectors.
//
//   - worker (DistributedHerder) stores the connectors, assigns their tasks and restarts them. restapi serves its API,
//     and internal/service/connect hosts it in a node or alone.
//   - process runs each task in a child process.
//   - task (WorkerTask) moves records between one connector and Kafka, and stores its offsets. catalog builds the
//     connector with its converters and transforms from a configuration.
//   - connectors has one package for each family of connectors. Only builtin imports them all, for the command line.
//     Each family also has a small public package below connectworker, so a team's worker links only the drivers that
//     it needs.
package connect
