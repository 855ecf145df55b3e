// Command wordcount counts the words in the topic "lines". Each word is counted exactly once, even if the process is
// killed. If you start it several times, the processes share the work.
//
//	moldau topics create lines word-counts --partitions 3
//	go run ./examples/wordcount [host:port]
package main

import (
	"context"
	"log"
	"os"
	"os/signal"

	"moldau.dev/moldau/examples/wordcount/counts"
	"moldau.dev/moldau/streams"
)

func main() {
	addr := "localhost:9092"
	if len(os.Args) > 1 {
		addr = os.Args[1]
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := counts.Topology().Run(ctx, streams.Config{Brokers: []string{addr}})
	stop()
	if err != nil {
		log.Fatal(err)
	}
}
