package servicetest

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/service"
)

// Node is a running broker that keeps its data in memory.
type Node struct {
	*broker.Node
	// Kafka is the host:port of the broker's PLAINTEXT listener.
	Kafka string
	// Console, Registry, REST and SQL are the URLs of the services' ports, without a trailing slash.
	Console, Registry, REST, SQL string
}

// Start starts n brokers with the IDs 1 to n, and stops them when the test ends. The first broker is also the only
// controller. Each setting has the form key=value. In a value, {id} stands for the ID of the broker.
func Start(t testing.TB, services service.Services, n int, settings ...string) []*Node {
	t.Helper()
	var nodes []*Node
	role := []string{
		"listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0", "controller.quorum.bootstrap.servers=127.0.0.1:0",
	}
	for id := 1; id <= n; id++ {
		var own []string
		for _, setting := range settings {
			own = append(own, strings.ReplaceAll(setting, "{id}", strconv.Itoa(id)))
		}
		var probe nodehooks.Probe
		hooks := nodehooks.Hooks{Services: services, FS: memfs.New(), OnReady: func(p nodehooks.Probe) { probe = p }}
		started, err := broker.Start(t.Context(),
			nodehooks.With(broker.Config{Overrides: slices.Concat(role, []string{
				fmt.Sprint("node.id=", id), "log.dirs=/data", "offsets.topic.num.partitions=1",
				"transaction.state.log.num.partitions=1",
				"moldau.http.listener=127.0.0.1:0", "moldau.registry.listener=127.0.0.1:0",
				"moldau.rest.listener=127.0.0.1:0",
			}, own)}, hooks))
		must.OK(t, err)
		node := &Node{
			Node:     started,
			Kafka:    started.Addr("PLAINTEXT").String(),
			Console:  probe.ServiceURL(service.Console),
			Registry: probe.ServiceURL(service.Registry),
			REST:     probe.ServiceURL(service.REST),
			SQL:      probe.ServiceURL(service.SQL),
		}
		t.Cleanup(node.Stop)
		nodes = append(nodes, node)
		role = []string{
			"process.roles=broker", "listeners=PLAINTEXT://127.0.0.1:0",
			"controller.quorum.bootstrap.servers=" + nodes[0].Addr("CONTROLLER").String(),
		}
	}
	return nodes
}

// Stop shuts the broker down. It may be called more than once.
func (n *Node) Stop() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_ = n.Shutdown(ctx) // Ignore errors from the broker's shutdown, which other tests cover.
}

// Stub returns the definition of a service with the conventional path and listener key for its name.
func Stub(name service.Name, open func(*service.Host) (service.Handler, error)) service.Definition {
	d := service.Definition{Name: name, Title: string(name), Open: open}
	if name != service.Console {
		d.Path = "/" + string(name)
		d.ListenerKey = "moldau." + string(name) + ".listener"
	}
	return d
}
