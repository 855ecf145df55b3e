// Package worker is a distributed Kafka Connect worker. It stores connectors in Connect's config topic, shares their
// tasks with the other workers through a Kafka group, restarts the tasks that fail, and publishes their states in the
// status topic. A task.Runner executes the tasks. Package restapi maps HTTP requests to the methods of Worker.
//
// Workers communicate only through Kafka. Any worker can write to the config topic, because a transactional ID
// serializes the writes; see herder.change. ADR 0018 explains the reasons.
//
// In Apache Kafka: DistributedHerder, KafkaConfigBackingStore, KafkaStatusBackingStore and WorkerCoordinator.
package worker
