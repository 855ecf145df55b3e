// Package task runs one task of a connector: it moves records between the connector and Kafka through the transforms
// and converters, handles their errors, and stores the offsets. It knows nothing about other tasks or workers.
//
// In Apache Kafka: WorkerSourceTask, ExactlyOnceWorkerSourceTask and WorkerSinkTask.
package task
