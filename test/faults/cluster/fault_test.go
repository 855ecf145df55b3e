//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/must"
)

// fault injects a failure and later removes it. If the cluster must stay available during the failure, the failure
// lasts until the clients have made progress. Otherwise it lasts for a fixed time.
type fault struct {
	name, description string
	inject            func(*cluster)
}

// faultDuration is long enough for every node to detect a failure and react to it.
const faultDuration = sessionTimeout * 3 / 2

const staysWritable = " All partitions must accept writes during the fault."

var faults = []fault{
	{
		"kill -9", "The active controller is killed. After it has restarted, a random node is killed." + staysWritable,
		func(c *cluster) {
			for _, n := range []*node{c.activeController(), c.others()[0]} {
				c.awaitInSync()
				c.kill(n)
				c.load.awaitProgress()
				c.launch(n)
				c.awaitReady()
			}
		},
	},
	{"kill -9 of all nodes", "All nodes are killed at the same time.", func(c *cluster) {
		c.kill(c.nodes...)
		c.launch(c.others()...)
	}},
	{"rolling restart", "Each node in turn is stopped with SIGTERM and restarted.", func(c *cluster) {
		for _, n := range c.others() {
			c.stop(n)
			c.launch(n)
			c.awaitReady()
		}
	}},
	{
		"restart storm", "One or two nodes are killed and restarted ten times, without waiting for recovery.",
		restartStorm,
	},
	{"SIGSTOP", "A node is paused, and resumes after it has lost its leaderships." + staysWritable, func(c *cluster) {
		n := c.randomVictim()
		c.signal(syscall.SIGSTOP, n)
		c.load.awaitProgress()
		c.signal(syscall.SIGCONT, n)
	}},
	{"inbound packet loss", "A node can send packets but receives none." + staysWritable, func(c *cluster) {
		n := c.randomVictim()
		c.logf("%v drops all inbound packets", n)
		n.drop("")
		c.load.awaitProgress()
		n.clearDropRules()
	}},
	{
		"partition", "The active controller is cut off from the majority, together with one other node in a cluster " +
			"of five. Clients can reach both sides.", func(c *cluster) {
			controller := c.activeController()
			minority := append(c.others(controller)[:len(c.nodes)/2-1], controller)
			c.cut(minority, c.others(minority...), "")
			c.cut(c.others(minority...), minority, "")
			c.reconnectAfter(faultDuration)
		},
	},
	{
		"one-way partition", "A node can connect to the other nodes but they cannot connect to it, or the reverse.",
		func(c *cluster) {
			from := []*node{c.randomVictim()}
			to := c.others(from...)
			if c.rng.IntN(2) == 0 {
				from, to = to, from
			}
			c.cut(from, to, fmt.Sprintf("tcp dport { %d, %d }", brokerPort, controllerPort))
			c.reconnectAfter(faultDuration)
		},
	},
	{
		"partial partition", "Packets from one node to one other node are dropped. All other links work.",
		func(c *cluster) {
			n := c.randomVictim()
			c.cut([]*node{n}, c.others(n)[:1], "")
			c.reconnectAfter(faultDuration)
		},
	},
	{"slow disk", "Each write and sync on one node first takes 100 ms and then hangs.", func(c *cluster) {
		n := c.randomVictim()
		for _, delay := range []time.Duration{100 * time.Millisecond, waitTimeout} {
			end := c.delayDisk(n, diskCalls, delay)
			time.Sleep(sessionTimeout)
			end()
		}
	}},
	{
		"full disk", "One node's disk has no free blocks. " +
			"In half of the cases, the node is also killed and restarted on the full disk." + staysWritable,
		func(c *cluster) {
			n := c.randomVictim()
			c.logf("the disk of %v is full", n)
			free := n.fill()
			// The disk has no free blocks, but the node can still append to the last block of each file. Wait until
			// those blocks are full too.
			time.Sleep(sessionTimeout)
			c.load.awaitProgress()
			if c.rng.IntN(2) == 0 {
				c.kill(n)
				c.launch(n)
				time.Sleep(sessionTimeout)
				c.load.awaitProgress()
			}
			free()
		},
	},
	{"lost disk", "A node is killed and restarts with an empty disk." + staysWritable, func(c *cluster) {
		n := c.randomVictim()
		c.kill(n)
		c.load.awaitProgress()
		must.OK(c.t, os.RemoveAll(n.dir()))
		c.launch(n)
	}},
	{
		"reassignment", "All partitions, including those of the internal topics, are reassigned to two replicas and " +
			"then to three others while a node is killed.", func(c *cluster) {
			n := c.randomVictim()
			c.reassign(2)
			c.reassign(3)
			c.kill(n)
			c.launch(n)
		},
	},
}

func restartStorm(c *cluster) {
	for range 10 {
		nodes := c.others()[:1+c.rng.IntN(2)]
		c.kill(nodes...)
		c.launch(nodes...)
		time.Sleep(time.Duration(c.rng.IntN(800)) * time.Millisecond)
	}
}

// cut simulates a one-way network partition between two sets of nodes. It drops only the packets that satisfy the
// nftables expression match.
func (c *cluster) cut(from, to []*node, match string) {
	c.logf("cut from %v to %v %s", from, to, match)
	var senders []string
	for _, n := range from {
		senders = append(senders, n.ip)
	}
	for _, n := range to {
		n.drop("ip saddr { " + strings.Join(senders, ", ") + " } " + match)
	}
}

func (c *cluster) reconnectAfter(d time.Duration) {
	time.Sleep(d)
	c.reconnect()
}

func (c *cluster) reconnect() {
	for _, n := range c.nodes {
		n.clearDropRules()
	}
}

// reassign starts a reassignment of every partition, so that each node is the preferred leader of some partitions.
func (c *cluster) reassign(replicas int) {
	ring := slices.Repeat(c.others(), 2)
	c.eventually("the reassignment to begin", func(ctx context.Context) error {
		topics, err := c.admin.ListTopicsWithInternal(ctx)
		if err != nil {
			return err
		}
		var req kadm.AlterPartitionAssignmentsReq
		topics.EachPartition(func(p kadm.PartitionDetail) {
			var ids []int32
			for _, n := range ring[int(p.Partition)%len(c.nodes):][:replicas] {
				ids = append(ids, n.id)
			}
			req.Assign(p.Topic, p.Partition, ids)
		})
		resp, err := c.admin.AlterPartitionAssignments(ctx, req)
		if err != nil {
			return err
		}
		return resp.Error()
	})
}
