//go:build e2e && linux

package mqtt

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.mqtt.golang/packets"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/connect/connectors/listener/listenertest"
	"moldau.dev/moldau/test/harness/moldau"
)

const (
	topic = "readings"
	// budgetMiB is the memory that the node and its children may use together.
	budgetMiB = 400
)

var (
	binary   string
	devices  = flag.Int("devices", 200, "the number of devices, each of which publishes once a second")
	duration = flag.Duration("duration", 3*time.Second, "how long the devices publish")
)

func TestMain(m *testing.M) { os.Exit(moldau.Main(m, &binary)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestLoad(t *testing.T) {
	node, address := startEndpoint(t)
	began := time.Now()
	fleet := connectDevices(t, address)
	t.Logf("%d devices connected in %v", len(fleet), time.Since(began).Round(time.Millisecond))

	sampling, stopSampling := context.WithCancel(t.Context())
	defer stopSampling()
	peak := make(chan memory, 1)
	go func() { peak <- peakMemory(sampling, node.PID()) }()
	var group errgroup.Group
	start, count := time.Now(), int(*duration/time.Second)
	for i, d := range fleet {
		// Real devices are not synchronized, so spread them over the second.
		first := start.Add(time.Second * time.Duration(i) / time.Duration(len(fleet)))
		group.Go(func() error { return d.publish(t.Context(), first, count) })
	}
	if err := group.Wait(); err != nil {
		t.Errorf("%v\n%s", err, node.Output())
	}
	stopSampling()

	var latencies []time.Duration
	for _, d := range fleet {
		latencies = append(latencies, d.latencies...)
	}
	if slices.Sort(latencies); len(latencies) > 0 {
		t.Logf(
			"from the scheduled time to PUBACK: median %v, p99 %v",
			latencies[len(latencies)/2].Round(
				time.Millisecond,
			),
			latencies[len(latencies)*99/100].Round(time.Millisecond),
		)
	}
	distinct, total := countRecords(t, node.Addr())
	lost, m := count*len(fleet)-distinct, <-peak
	t.Logf("messages: %d scheduled, %d acknowledged, %d lost, %d duplicated",
		count*len(fleet), len(latencies), lost, total-distinct)
	t.Logf("peak resident memory: %d MiB, of which the node has %d MiB and its children have %d MiB",
		m.total(), m.node, m.children)
	if lost != 0 || m.total() > budgetMiB {
		t.Errorf("want no lost message and at most %d MiB", budgetMiB)
	}
}

// startEndpoint starts a node with the connector, and returns the address for the devices.
func startEndpoint(t *testing.T) (*moldau.Process, string) {
	addresses, err := moldau.FreeAddresses(2)
	must(t, err)
	rest, endpoint := addresses[0], addresses[1]
	node, err := moldau.Start(t.Context(), moldau.Options{
		Binary: binary, Dir: t.TempDir(), Overrides: []string{"moldau.connect.listener=" + rest},
	})
	must(t, err)
	t.Cleanup(func() { node.Stop(context.Background()) })
	_, port, _ := net.SplitHostPort(endpoint)
	response, err := http.Post("http://"+rest+"/connectors", "application/json", strings.NewReader(
		`{"name": "load", "config": {"connector.class": "moldau.connect.MqttEndpointSourceConnector",
		"listen.port": "`+port+`", "topic.mappings": "sensors/#:`+topic+`",
		"key.converter": "org.apache.kafka.connect.storage.StringConverter",
		"value.converter": "org.apache.kafka.connect.converters.ByteArrayConverter"}}`))
	must(t, err)
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusCreated {
		t.Fatalf("cannot create the connector: %s\n%s", body, node.Output())
	}
	listenertest.Await(t, "the endpoint", func() bool {
		conn, err := net.Dial("tcp", endpoint)
		return err == nil && conn.Close() == nil
	})
	return node, endpoint
}

type device struct {
	net.Conn
	name      string
	latencies []time.Duration
}

// connectDevices connects all devices at once, as happens after a restart of the task.
func connectDevices(t *testing.T, address string) []*device {
	fleet := make([]*device, *devices)
	var group errgroup.Group
	for i := range fleet {
		fleet[i] = &device{name: "device-" + strconv.Itoa(i)}
		group.Go(func() error { return fleet[i].connect(t, address) })
	}
	must(t, group.Wait())
	return fleet
}

func (d *device) connect(t *testing.T, address string) (err error) {
	if d.Conn, err = net.Dial("tcp", address); err != nil {
		return err
	}
	t.Cleanup(func() { d.Close() })
	hello := packets.NewControlPacket(packets.Connect).(*packets.ConnectPacket)
	hello.ProtocolName, hello.ProtocolVersion, hello.CleanSession = "MQTT", 4, true
	hello.ClientIdentifier, hello.Keepalive = d.name, 120
	response, err := d.exchange(hello)
	if connack, ok := response.(*packets.ConnackPacket); !ok || connack.ReturnCode != packets.Accepted {
		return fmt.Errorf("%s: the response to CONNECT is %v: %w", d.name, response, err)
	}
	return nil
}

func (d *device) exchange(request packets.ControlPacket) (packets.ControlPacket, error) {
	d.SetDeadline(time.Now().Add(2 * time.Minute))
	if err := request.Write(d); err != nil {
		return nil, err
	}
	return packets.ReadPacket(d)
}

// publish sends count messages with QoS 1, one in each second from the given time.
func (d *device) publish(ctx context.Context, due time.Time, count int) error {
	for i := range count {
		if err := pause.For(ctx, time.Until(due)); err != nil {
			return err
		}
		p := packets.NewControlPacket(packets.Publish).(*packets.PublishPacket)
		p.TopicName, p.Qos, p.MessageID = "sensors/"+d.name, 1, uint16(i%65535+1)
		p.Payload = fmt.Appendf(nil, `{"device":%q,"sequence":%d,"celsius":21.5,"humidity":40}`, d.name, i)
		response, err := d.exchange(p)
		if puback, ok := response.(*packets.PubackPacket); !ok || puback.MessageID != p.MessageID {
			return fmt.Errorf("%s: the response to PUBLISH is %v: %w", d.name, response, err)
		}
		d.latencies, due = append(d.latencies, time.Since(due)), due.Add(time.Second)
	}
	return nil
}

// countRecords reads the committed records of the topic.
func countRecords(t *testing.T, broker string) (distinct, total int) {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	must(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, topic)
	must(t, err)
	unread := ends[topic]
	maps.DeleteFunc(unread, func(_ int32, end kadm.ListedOffset) bool { return end.Offset <= 0 })
	seen := map[string]bool{}
	for len(unread) > 0 {
		fetches := client.PollFetches(ctx)
		must(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				seen[string(r.Value)], total = true, total+1
			}
			if r.Offset+1 >= unread[r.Partition].Offset {
				delete(unread, r.Partition)
			}
		})
	}
	return len(seen), total
}

// memory holds resident set sizes in MiB. The pages of the executable count once for each process.
type memory struct{ node, children int }

func (m memory) total() int { return m.node + m.children }

// peakMemory returns the largest sample that it has taken when ctx ends.
func peakMemory(ctx context.Context, pid int) (peak memory) {
	for pause.For(ctx, 200*time.Millisecond) == nil {
		m := memory{node: residentMiB(strconv.Itoa(pid))}
		lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
		for _, list := range lists {
			children, _ := os.ReadFile(list)
			for child := range strings.FieldsSeq(string(children)) {
				m.children += residentMiB(child)
			}
		}
		if m.total() > peak.total() {
			peak = m
		}
	}
	return peak
}

// residentMiB returns 0 for a process that has ended.
func residentMiB(pid string) int {
	status, _ := os.ReadFile("/proc/" + pid + "/status")
	match := regexp.MustCompile(`VmRSS:\s+(\d+) kB`).FindSubmatch(status)
	if match == nil {
		return 0
	}
	kib, _ := strconv.Atoi(string(match[1]))
	return kib / 1024
}
