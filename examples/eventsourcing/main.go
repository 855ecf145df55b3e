// Command eventsourcing tracks the number of bottles on a shelf, with a topic as its only state. It replays the topic
// from the start to compute the current stock, validates the command against that stock, and appends the resulting
// event.
//
//	go run ./examples/eventsourcing host:port put|take number
package main

import (
	"context"
	"log"
	"os"
	"strconv"

	"moldau.dev/moldau/examples/eventsourcing/stock"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: eventsourcing host:port put|take number")
	}
	n, err := strconv.Atoi(os.Args[3])
	if err == nil {
		err = stock.Run(context.Background(), os.Args[1], os.Args[2], n, os.Stdout)
	}
	if err != nil {
		log.Fatal(err)
	}
}
