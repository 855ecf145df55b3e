// Command group consumes a topic as a member of a consumer group. If you start it several times, the members share the
// partitions. When a member exits, the others continue from its committed offsets.
//
//	go run ./examples/group [host:port]
package main

import (
	"context"
	"log"
	"os"
	"os/signal"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/examples/group/billing"
)

func main() {
	addr := "localhost:9092"
	if len(os.Args) > 1 {
		addr = os.Args[1]
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := billing.Run(ctx, os.Stdout, kgo.SeedBrokers(addr)); err != nil {
		log.Fatal(err)
	}
}
