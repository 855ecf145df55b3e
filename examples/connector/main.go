// Command connector is a Kafka Connect worker that has one more connector than 'moldau connect'. Run it in this
// directory, and create the connector:
//
//	go run . worker.properties
//	curl localhost:8084/connectors -H 'Content-Type: application/json' -d @spool.json
package main

import (
	"moldau.dev/moldau/connectworker"
	"moldau.dev/moldau/examples/connector/spool"
)

func main() {
	connectworker.Main(spool.Plugin())
}
