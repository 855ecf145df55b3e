// Command reminders schedules two reminders, cancels one, and processes the other at the second attempt. It needs the
// topics and the group of docs/guides/from-rabbitmq-and-sqs.md.
//
//	go run ./examples/queue/reminders [host:port]
package main

import (
	"context"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/examples/queue/reminders/schedule"
)

func main() {
	addr := "localhost:9092"
	if len(os.Args) > 1 {
		addr = os.Args[1]
	}
	if err := schedule.Run(context.Background(), os.Stdout, kgo.SeedBrokers(addr)); err != nil {
		log.Fatal(err)
	}
}
