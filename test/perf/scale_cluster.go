package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/client/loadgen"
	"moldau.dev/moldau/test/harness/growth"
	process "moldau.dev/moldau/test/harness/moldau"
)

// A large cluster has dedicated controllers, and brokers in three racks. Every partition has a replica in each rack.
const (
	numControllers = 3
	numRacks       = 3
	// scalePartitions is the number of partitions of each topic. One command creates topicsPerCommand topics.
	scalePartitions  = 100
	topicsPerCommand = 50
	// scaleRecords is the number of records that are written to the last topic after each step.
	scaleRecords = 2000
	// scaleTimeout limits each step. All nodes share the CPUs of one machine, so a step can take minutes.
	scaleTimeout = 90 * time.Minute
)

// largeCluster is a cluster of Moldau processes on this machine.
type largeCluster struct {
	// cli is the binary that runs the commands.
	cli                  string
	cliFlags             []string
	controllers, brokers []*broker
	// httpAddr is the HTTP listener of the last broker, which is not in the rack that fails.
	httpAddr string
	// lastTopic is the topic that gets the records. The controller changes its partitions last after a failure.
	lastTopic string
	// written counts the acknowledged records.
	written int64
}

// newLargeCluster creates the nodes but does not start them.
func (i *installation) newLargeCluster(ctx context.Context, brokers int) (*largeCluster, error) {
	isCrowded := brokers > maxBrokersPerCPU*runtime.NumCPU()
	addrs, _, err := testport.Reserve(numControllers + brokers + 1)
	if err != nil {
		return nil, err
	}
	c := &largeCluster{cli: i.moldau, httpAddr: addrs[numControllers+brokers]}
	if isCrowded {
		c.cliFlags = []string{"-X", "request.timeout.ms=600000"}
	}
	for n, addr := range addrs[:numControllers+brokers] {
		properties := map[string]string{
			"node.id":                          fmt.Sprint(n + 1),
			"controller.quorum.voters":         process.Voters(addrs[:numControllers]),
			"process.roles":                    "broker",
			"listeners":                        "PLAINTEXT://" + addr,
			"broker.rack":                      fmt.Sprint((numControllers + brokers - n) % numRacks),
			"offsets.topic.replication.factor": "3",
			// Every node has a copy of the metadata log. With the default, all of them together would fill the disk.
			"metadata.log.segment.bytes": fmt.Sprint(16 << 20),
		}
		if isCrowded {
			maps.Copy(properties, crowdedSettings)
		}
		nodes := &c.brokers
		switch {
		case n < numControllers:
			properties["process.roles"], properties["listeners"] = "controller", "CONTROLLER://"+addr
			nodes = &c.controllers
		case n == numControllers+brokers-1:
			properties["moldau.http.listener"] = c.httpAddr
			for _, service := range []string{"registry", "rest", "connect", "sql"} {
				properties["moldau."+service+".listener"] = ""
			}
		}
		b, err := i.newNode(ctx, moldau, addr, properties)
		if err != nil {
			return nil, errors.Join(err, remove(c.nodes()))
		}
		command := b.command
		b.command = func() *exec.Cmd {
			cmd := command()
			if isCrowded && n >= numControllers {
				crowd(cmd, brokers)
			}
			return cmd
		}
		*nodes = append(*nodes, b)
	}
	return c, nil
}

func (c *largeCluster) nodes() []*broker { return append(slices.Clip(c.controllers), c.brokers...) }

// rack returns the brokers of the rack that fails.
func (c *largeCluster) rack() (rack []*broker) {
	for i, b := range c.brokers {
		if (len(c.brokers)-i)%numRacks == 0 {
			rack = append(rack, b)
		}
	}
	return rack
}

// seeds returns the addresses of one broker in each rack.
func (c *largeCluster) seeds() (addrs []string) {
	for _, b := range c.brokers[len(c.brokers)-numRacks:] {
		addrs = append(addrs, b.addr)
	}
	return addrs
}

// command returns a step that runs a command against the cluster.
func (c *largeCluster) command(args ...string) step {
	return func(ctx context.Context) error {
		cmd := exec.CommandContext(ctx, c.cli,
			slices.Concat(args, c.cliFlags, []string{"-b", strings.Join(c.seeds(), ",")})...)
		if output, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("moldau %s: %w\n%s", strings.Join(args, " "), err, output[max(len(output)-2000, 0):])
		}
		return nil
	}
}

// start starts the nodes that are not running, and waits until the cluster is healthy.
func (c *largeCluster) start(ctx context.Context) error {
	for _, b := range c.nodes() {
		if !b.isRunning() {
			if err := b.start(anyCPU); err != nil {
				return err
			}
		}
	}
	// The health check knows only the brokers that have registered, and a broker serves clients only after that.
	for _, b := range c.brokers {
		if err := awaitListener(ctx, b); err != nil {
			return err
		}
	}
	return c.awaitHealthy(ctx)
}

// awaitListener waits until the broker responds to a request.
func awaitListener(ctx context.Context, b *broker) error {
	for b.isRunning() {
		attempt, cancel := context.WithCancel(ctx)
		_, err := loadgen.Dial(attempt, b.addr)
		cancel() // This closes the connection.
		if err == nil {
			return nil
		}
		if pause.For(ctx, pollInterval) != nil {
			return fmt.Errorf("wait for a broker: %w\n%s", err, b.logTail())
		}
	}
	return fmt.Errorf("a broker has exited\n%s", b.logTail())
}

func (c *largeCluster) awaitHealthy(ctx context.Context) error {
	if err := c.command("cluster", "health", "--wait", scaleTimeout.String())(ctx); err != nil {
		return err
	}
	for _, b := range c.nodes() {
		if !b.isRunning() {
			return fmt.Errorf("a node has exited\n%s", b.logTail())
		}
	}
	return nil
}

// doctor returns a step that runs moldau doctor. It leaves out the check that a cluster without security must fail.
func (c *largeCluster) doctor() step {
	return c.command("doctor", "--fail-on", "critical", "--skip", "open-listeners")
}

// killAll kills the nodes at the same time, and waits until they have exited.
func killAll(nodes []*broker) (err error) {
	for _, b := range nodes {
		if b.isRunning() {
			err = errors.Join(err, b.cmd.Process.Kill())
		}
	}
	for _, b := range nodes {
		err = errors.Join(err, b.kill())
	}
	return err
}

func scaleTopic(n int) string { return fmt.Sprintf("scale-%05d", n) }

// createTopics returns a step that creates the topics.
func (c *largeCluster) createTopics(topics int) step {
	c.lastTopic = scaleTopic(topics - 1)
	var requests []step
	for first := 0; first < topics; first += topicsPerCommand {
		args := []string{
			"topics", "create", "-p", fmt.Sprint(scalePartitions), "-r", "3", "-c", "min.insync.replicas=2",
			"--if-not-exists", // The client repeats a request if an overloaded broker responds late.
		}
		for n := first; n < min(first+topicsPerCommand, topics); n++ {
			args = append(args, scaleTopic(n))
		}
		requests = append(requests, c.command(args...))
	}
	return func(ctx context.Context) error { return runSteps(ctx, requests...) }
}

// awaitLogs returns a step that waits until the brokers have created the logs of all topics. A new partition counts as
// healthy before that.
func (c *largeCluster) awaitLogs(topics int) step {
	return func(ctx context.Context) error {
		for {
			began, missing := time.Now(), 3*topics*scalePartitions
			for _, b := range c.brokers {
				logs, _ := filepath.Glob(filepath.Join(b.dir, "data", "scale-*")) // Only a malformed pattern fails.
				missing -= len(logs)
			}
			if missing == 0 {
				return nil
			}
			// Leave most of the CPU time to the brokers.
			if err := pause.For(ctx, 10*time.Since(began)); err != nil {
				return fmt.Errorf("wait for %d logs: %w", missing, err)
			}
		}
	}
}

// write writes records to all partitions of the last topic with a new client that has default settings.
func (c *largeCluster) write(ctx context.Context) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.seeds()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer client.Close()
	records := make([]*kgo.Record, scaleRecords)
	for n := range records {
		records[n] = &kgo.Record{Topic: c.lastTopic, Partition: int32(n % scalePartitions), Value: []byte("v")}
	}
	c.written += scaleRecords
	return client.ProduceSync(ctx, records...).FirstErr()
}

// checkRecords returns an error unless the last topic has exactly as many records as were written.
func (c *largeCluster) checkRecords(ctx context.Context) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.seeds()...))
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		ends, err := kadm.NewClient(client).ListEndOffsets(ctx, c.lastTopic)
		if err = cmp.Or(err, ends.Error()); err != nil && pause.For(ctx, pollInterval) == nil {
			continue // The leadership may be returning to the preferred replicas.
		}
		found := int64(0)
		ends.Each(func(o kadm.ListedOffset) { found += o.Offset })
		if err == nil && found != c.written {
			return fmt.Errorf("the topic has %d records, but %d were acknowledged", found, c.written)
		}
		return err
	}
}

// usage returns the CPU time and the private memory of all nodes together.
func (c *largeCluster) usage() (total growth.Process, _ error) {
	for _, b := range c.nodes() {
		p := growth.MeasureProcess(b.pid())
		if p.CPUSeconds < 0 || p.Private < 0 {
			return total, fmt.Errorf("a node has exited\n%s", b.logTail())
		}
		total.CPUSeconds, total.Private = total.CPUSeconds+p.CPUSeconds, total.Private+p.Private
	}
	return total, nil
}

// get returns a step that downloads a page from the HTTP listener of a broker.
func (c *largeCluster) get(path string) step {
	return func(ctx context.Context) error { return download(ctx, "http://"+c.httpAddr+path) }
}

func download(ctx context.Context, url string) error {
	_, err := readURL(ctx, url)
	return err
}

func readURL(ctx context.Context, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s: %.500s", url, resp.Status, body)
	}
	return body, err
}
