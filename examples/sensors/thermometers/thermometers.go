// Package thermometers publishes simulated readings over MQTT.
package thermometers

import (
	"fmt"
	"io"
	"math/rand/v2"

	mqtt "github.com/eclipse/paho.mqtt.golang"
)

// Readings is the number of temperatures that each thermometer publishes.
const Readings = 5

// Run simulates three thermometers in turn. addr is the host and port of the connector.
func Run(addr string, out io.Writer) error {
	for _, name := range []string{"attic", "cellar", "kitchen"} {
		if err := simulate(addr, name); err != nil {
			return fmt.Errorf("sensor %s: %w", name, err)
		}
		fmt.Fprintf(out, "Kafka has %d readings from the %s.\n", Readings, name)
	}
	return nil
}

func simulate(addr, name string) error {
	status, temperature := "sensors/"+name+"/status", "sensors/"+name+"/temperature"
	// The connector publishes the will if the sensor vanishes without disconnecting.
	client := mqtt.NewClient(mqtt.NewClientOptions().AddBroker("tcp://"+addr).SetClientID(name).
		SetWill(status, "lost", 1, false))
	if err := wait(client.Connect()); err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	defer client.Disconnect(30_000) // Wait up to 30 s to send DISCONNECT.

	// With QoS 1, the acknowledgement comes after Kafka has stored the message.
	publish := func(topic, payload string) error { return wait(client.Publish(topic, 1, false, payload)) }
	if err := publish(status, "online"); err != nil {
		return err
	}
	for range Readings {
		if err := publish(temperature, fmt.Sprintf(`{"celsius":%.1f}`, 15+10*rand.Float64())); err != nil {
			return err
		}
	}
	return publish(status, "offline")
}

func wait(token mqtt.Token) error {
	token.Wait()
	return token.Error()
}
