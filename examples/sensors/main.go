// Command sensors simulates three thermometers that publish over MQTT. The connector in connector.json receives their
// messages and writes them to Kafka topics.
//
//	moldau start
//	moldau connectors create examples/sensors/connector.json
//	go run ./examples/sensors [host:port]
//	moldau consume temperatures
package main

import (
	"log"
	"os"

	"moldau.dev/moldau/examples/sensors/thermometers"
)

func main() {
	addr := "localhost:1883"
	if len(os.Args) > 1 {
		addr = os.Args[1]
	}
	if err := thermometers.Run(addr, os.Stdout); err != nil {
		log.Fatal(err)
	}
}
