// Command connector is a Kafka Connect worker that has the example connector and the built-in connectors for files. Run
// it in this directory, and create the connector:
//
//	go run . worker.properties
//	curl localhost:8084/connectors -H 'Content-Type: application/json' -d @spool.json
package main

import (
	"moldau.dev/moldau/connectworker"
	"moldau.dev/moldau/connectworker/files"
	"moldau.dev/moldau/examples/connector/spool"
)

func main() {
	connectworker.Main(spool.Plugins(), files.Plugins())
}
