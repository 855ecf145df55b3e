// Package controllers serves the APIs that only controllers offer: metadata log replication (Fetch, FetchSnapshot),
// broker registration and heartbeats, voter updates, and Raft messages. APIs that brokers also offer are in the sibling
// packages. A controller listener never forwards such a request. It either handles the request or rejects it with
// NOT_CONTROLLER.
//
// Package api serves Envelope, because dispatching the wrapped request needs the table of all APIs.
//
// In Apache Kafka: ControllerApis, and the request handlers of KafkaRaftClient. KIP-500, KIP-590, KIP-595, KIP-630,
// KIP-631, KIP-853, KIP-919.
package controllers
