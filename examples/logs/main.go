// Command logs writes one event to a log file, sends one to syslog, and sends one with OTLP. The connectors in this
// directory copy the events through Kafka to OpenSearch, which must listen on localhost:9200.
//
//	moldau start
//	for file in examples/logs/*.json; do moldau connectors create $file; done
//	go run ./examples/logs
//	curl 'localhost:9200/logs-*/_search?q=payment&pretty'
//
// Run all commands in the same directory. docs/guides/log-aggregation.md explains the connectors.
package main

import (
	"context"
	"fmt"
	"log"

	"moldau.dev/moldau/examples/logs/events"
)

func main() {
	if err := events.Run(context.Background(), "connect-files", "localhost:5514", "localhost:4318"); err != nil {
		log.Fatal(err)
	}
	fmt.Println("Sent three events. In a few seconds, they are in the data streams logs-*.")
}
