// Package api defines the table of all APIs that the node serves, and dispatches each request to its handler.
//
// The table is in apis.go. Each entry has the API key, the supported versions, the listener types, the required cluster
// permission, the quota and the handler. The node advertises only the APIs in the table. The handlers are in the
// subpackages, one file per API. Every handler receives a request.Context, which identifies the client. When a whole
// request fails, the response is built by protocol.ErrorResponse.
//
// In Apache Kafka: KafkaApis.handle, ControllerApis, ApiVersionManager, ApiKeys.
package api
