// Command embedded runs a Kafka broker inside the program. The program and any other client on this machine can use the
// broker. The program's own HTTP server serves the broker's health and metrics endpoints.
//
//	go run ./examples/embedded
//	curl localhost:8080/kafka/readyz
package main

import (
	"context"
	"log"
	"os"
	"os/signal"

	"moldau.dev/moldau/examples/embedded/server"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := server.Run(ctx, "kafka-data", "localhost:9092", "localhost:8080", os.Stdout); err != nil {
		log.Fatal(err)
	}
}
