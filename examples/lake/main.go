// Command lake produces orders to a topic that the broker copies to an Iceberg table. query.sql reads that table.
//
//	moldau start --store ./store
//	go run ./examples/lake [host:port [registry URL]]
//	duckdb <examples/lake/query.sql
package main

import (
	"context"
	"log"
	"os"

	"moldau.dev/moldau/examples/lake/orders"
)

func main() {
	addr, registry := "localhost:9092", "http://localhost:8081"
	if len(os.Args) > 1 {
		addr = os.Args[1]
	}
	if len(os.Args) > 2 {
		registry = os.Args[2]
	}
	if err := orders.Run(context.Background(), addr, registry, os.Stdout); err != nil {
		log.Fatal(err)
	}
}
