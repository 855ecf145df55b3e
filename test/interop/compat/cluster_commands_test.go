//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/cli/clitest"
	"moldau.dev/moldau/test/harness/apachekafka"
	"moldau.dev/moldau/test/harness/moldau"
)

// TestClusterCommandsOnApacheKafka runs the three-node test scripts of package cli against three Apache Kafka nodes.
func TestClusterCommandsOnApacheKafka(t *testing.T) {
	install, err := apachekafka.Find()
	if errors.Is(err, apachekafka.ErrNotInstalled) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	c := newKafkaCluster(t, install)
	clitest.Run(t, clitest.Params{
		Dir: "../../../internal/cli/testdata/cluster", Software: clitest.Kafka, Serial: true,
		Cluster: func(t *testing.T) clitest.Cluster {
			if err := c.startAll(); err != nil { // A failed script may have left a node stopped.
				t.Fatal(err)
			}
			if err := clitest.Clean(t.Context(), c.address); err != nil {
				t.Fatal(err)
			}
			return clitest.Cluster{Address: c.address, Kill: c.kill, Start: c.start}
		},
	})
}

// kafkaCluster is a cluster of three Apache Kafka nodes, each of which is both broker and controller.
type kafkaCluster struct {
	t         *testing.T
	address   string
	nodes     []*apachekafka.Node
	processes []*apachekafka.Process
}

func newKafkaCluster(t *testing.T, install *apachekafka.Install) *kafkaCluster {
	t.Helper()
	const size = 3
	ports := testport.Addresses(t, 2*size)
	c := &kafkaCluster{t: t, address: strings.Join(ports[:size], ","), processes: make([]*apachekafka.Process, size)}
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	for i := range size {
		node, err := install.NewNode(apachekafka.Options{
			LogDirs:      []string{t.TempDir()},
			WorkDir:      t.TempDir(),
			StaticVoters: true,
			Properties: map[string]string{
				"node.id":                               fmt.Sprint(i + 1),
				"broker.rack":                           string(rune('a' + i)),
				"controller.quorum.voters":              moldau.Voters(ports[size:]),
				"listeners":                             "PLAINTEXT://" + ports[i] + ",CONTROLLER://" + ports[size+i],
				"offsets.topic.replication.factor":      "3",
				"broker.session.timeout.ms":             "3000",
				"broker.heartbeat.interval.ms":          "500",
				"log.retention.check.interval.ms":       "86400000",
				"log.initial.task.delay.ms":             "86400000",
				"replication.quota.window.size.seconds": "600",
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := node.Format(ctx, "4L6g3nShT-eMCtK--X86sw", ""); err != nil {
			t.Fatal(err)
		}
		c.nodes = append(c.nodes, node)
	}
	t.Cleanup(func() {
		for _, p := range c.processes {
			if p != nil {
				_ = p.Kill() // No clean shutdown is needed, because the data is not used afterwards.
			}
		}
	})
	return c
}

// startAll starts all stopped nodes. It starts them concurrently, because a node only becomes ready once a majority is
// running.
func (c *kafkaCluster) startAll() error {
	var starting sync.WaitGroup
	errs := make([]error, len(c.nodes))
	for i := range c.nodes {
		if c.processes[i] == nil {
			starting.Go(func() { errs[i] = c.start(i + 1) })
		}
	}
	starting.Wait()
	return errors.Join(errs...)
}

func (c *kafkaCluster) kill(id int) error {
	p := c.processes[id-1]
	c.processes[id-1] = nil
	return p.Kill()
}

func (c *kafkaCluster) start(id int) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), startTimeout)
	defer cancel()
	p, err := c.nodes[id-1].Start(ctx)
	c.processes[id-1] = p
	return err
}
