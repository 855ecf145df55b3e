// Command ledger computes account balances from a topic of payments, and counts each payment exactly once even after a
// crash. Instead of committing its offset to the broker, it stores the offset together with the balances in one file,
// which it replaces atomically.
//
//	go run ./examples/ledger [host:port]
package main

import (
	"context"
	"log"
	"os"

	"moldau.dev/moldau/examples/ledger/balances"
)

func main() {
	addr := "localhost:9092"
	if len(os.Args) > 1 {
		addr = os.Args[1]
	}
	if err := balances.Run(context.Background(), addr, "ledger.json", os.Stdout); err != nil {
		log.Fatal(err)
	}
}
