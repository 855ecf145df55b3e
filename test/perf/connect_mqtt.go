package main

import (
	"context"
	"fmt"
	"math"
	"net"
	"strconv"
	"time"

	"github.com/eclipse/paho.mqtt.golang/packets"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/client"
	process "moldau.dev/moldau/test/harness/moldau"
)

const readingsTopic = "readings"

// measureDevices measures the memory of a node and its MQTT endpoint while many devices each publish once a second. It
// fails if a message is lost. The limit on open files must exceed the number of devices.
func (r *connectRun) measureDevices(ctx context.Context) error {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	addr, task, err := r.startEndpoint(ctx)
	if err != nil {
		return err
	}
	fleet, count := make([]*device, r.options.connect.devices), int(r.options.connect.duration/time.Second)
	peak, err := peakMiBDuring(ctx, []int{r.node.pid(), task}, func() error {
		// All devices connect at once, as they do after a restart of the task.
		var group errgroup.Group
		for i := range fleet {
			fleet[i] = &device{name: "device-" + strconv.Itoa(i)}
			group.Go(func() error { return fleet[i].connect(ctx, addr) })
		}
		if err := group.Wait(); err != nil {
			return err
		}
		began := time.Now()
		for i, d := range fleet {
			// Real devices are not synchronized, so spread them over the second.
			first := began.Add(time.Second * time.Duration(i) / time.Duration(len(fleet)))
			group.Go(func() error { return d.publish(ctx, first, count) })
		}
		return group.Wait()
	})
	if err != nil {
		return fmt.Errorf("%w\n%s", err, r.node.logTail())
	}
	if err := checkReadings(ctx, r.node.addr, count*len(fleet)); err != nil {
		return err
	}
	var delays []float64
	for _, d := range fleet {
		delays = append(delays, d.delays...)
	}
	r.report(moldau, "mqtt-memory", peak)
	r.report(moldau, "mqtt-ack-p99", percentile99(delays))
	return nil
}

// startEndpoint creates the connector, and returns the address for the devices and the process of the task.
func (r *connectRun) startEndpoint(ctx context.Context) (addr string, task int, _ error) {
	const name = "devices"
	addrs, _, err := testport.Reserve(1)
	if err != nil {
		return "", 0, err
	}
	_, port, _ := net.SplitHostPort(addrs[0])
	if err := process.PutConnector(ctx, r.connectURL, name, map[string]string{
		"connector.class": "moldau.connect.MqttEndpointSourceConnector", "listen.port": port,
		"topic.mappings": "sensors/#:" + readingsTopic,
		"key.converter":  "StringConverter", "value.converter": "ByteArrayConverter",
	}); err != nil {
		return "", 0, err
	}
	if err := await(ctx, r.node.broker, "the MQTT endpoint", func() (bool, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addrs[0])
		return err == nil && conn.Close() == nil, nil
	}); err != nil {
		return "", 0, err
	}
	task, err = awaitTask(ctx, r.node.broker, name)
	return addrs[0], task, err
}

// checkReadings returns an error unless the topic has want committed records, which all differ.
func checkReadings(ctx context.Context, addr string, want int) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		return err
	}
	defer cl.Close()
	seen, total := map[string]bool{}, 0
	err = client.ScanTopic(ctx, cl, readingsTopic, func(r *kgo.Record) error {
		seen[string(r.Value)], total = true, total+1
		return nil
	})
	if err == nil && (len(seen) != want || total != want) {
		err = fmt.Errorf("of %d messages, %d were lost and %d duplicated", want, want-len(seen), total-len(seen))
	}
	return err
}

// device is an MQTT 3.1.1 client that needs only one goroutine.
type device struct {
	conn net.Conn
	name string
	// delays holds the milliseconds from the scheduled time of each message until its acknowledgment.
	delays []float64
}

// connect opens a connection, which is closed when ctx ends.
func (d *device) connect(ctx context.Context, addr string) (err error) {
	if d.conn, err = new(net.Dialer).DialContext(ctx, "tcp", addr); err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = d.conn.Close() })
	response, err := d.exchange(&packets.ConnectPacket{
		FixedHeader:  packets.FixedHeader{MessageType: packets.Connect},
		ProtocolName: "MQTT", ProtocolVersion: 4, CleanSession: true, ClientIdentifier: d.name, Keepalive: 120,
	})
	if ack, ok := response.(*packets.ConnackPacket); err == nil && (!ok || ack.ReturnCode != packets.Accepted) {
		err = fmt.Errorf("the response to CONNECT is %v", response)
	}
	return err
}

func (d *device) exchange(request packets.ControlPacket) (packets.ControlPacket, error) {
	if err := request.Write(d.conn); err != nil {
		return nil, err
	}
	return packets.ReadPacket(d.conn)
}

// publish sends count messages with QoS 1, one in each second from the given time.
func (d *device) publish(ctx context.Context, due time.Time, count int) error {
	for i := range count {
		if err := pause.For(ctx, time.Until(due)); err != nil {
			return err
		}
		id := uint16(i%math.MaxUint16 + 1)
		response, err := d.exchange(&packets.PublishPacket{
			FixedHeader: packets.FixedHeader{MessageType: packets.Publish, Qos: 1},
			TopicName:   "sensors/" + d.name, MessageID: id,
			Payload: fmt.Appendf(nil, `{"device":%q,"sequence":%d,"celsius":21.5,"humidity":40}`, d.name, i),
		})
		if err != nil {
			return fmt.Errorf("%s: %w", d.name, err)
		}
		if ack, ok := response.(*packets.PubackPacket); !ok || ack.MessageID != id {
			return fmt.Errorf("%s: the response to PUBLISH is %v", d.name, response)
		}
		d.delays, due = append(d.delays, time.Since(due).Seconds()*1000), due.Add(time.Second)
	}
	return nil
}
