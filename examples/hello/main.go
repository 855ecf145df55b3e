// Command hello writes three records to a topic and reads them back.
//
//	go run ./examples/hello [host:port]
package main

import (
	"context"
	"log"
	"os"

	"moldau.dev/moldau/examples/hello/greetings"
)

func main() {
	addr := "localhost:9092"
	if len(os.Args) > 1 {
		addr = os.Args[1]
	}
	if err := greetings.Run(context.Background(), addr, os.Stdout); err != nil {
		log.Fatal(err)
	}
}
