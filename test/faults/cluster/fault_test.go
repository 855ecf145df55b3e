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
)

// fault strikes, lasts, and takes its cause away again. Where the cluster has to go on in spite of it, it
// lasts until the cluster has; otherwise for a while.
type fault struct {
	name, what string
	strike     func(*cluster)
}

// aWhile is long enough for every node to draw its conclusions.
const aWhile = sessionTimeout * 3 / 2

const goesOn = " All partitions have to take writes meanwhile."

var faults = []fault{
	{"kill -9", "The active controller, and when it is back, any node." + goesOn, func(c *cluster) {
		for _, n := range []*node{c.controller(), c.others()[0]} {
			c.awaitInSync()
			c.kill(n)
			c.load.awaitProgress()
			c.launch(n)
			c.awaitReady()
		}
	}},
	{"kill -9 of all", "All nodes at once.", func(c *cluster) {
		c.kill(c.nodes...)
		c.launch(c.others()...)
	}},
	{"rolling restart", "SIGTERM to one node after the other.", func(c *cluster) {
		for _, n := range c.others() {
			c.stop(n)
			c.launch(n)
			c.awaitReady()
		}
	}},
	{"restart storm", "Ten times one or two nodes are killed and started, whether or not the last ones are back.", storm},
	{"SIGSTOP", "A node stands still, and wakes up as the leader that it is no more." + goesOn, func(c *cluster) {
		n := c.victim()
		c.signal(syscall.SIGSTOP, n)
		c.load.awaitProgress()
		c.signal(syscall.SIGCONT, n)
	}},
	{"deaf node", "A node hears nobody, and is heard." + goesOn, func(c *cluster) {
		n := c.victim()
		c.logf("%v hears nobody", n)
		n.drop("")
		c.load.awaitProgress()
		n.dropNothing()
	}},
	{"partition", "The active controller, of five nodes with one more, is cut off from the others. Clients reach both sides.", func(c *cluster) {
		controller := c.controller()
		few := append(c.others(controller)[:len(c.nodes)/2-1], controller)
		c.cut(few, c.others(few...), "")
		c.cut(c.others(few...), few, "")
		c.reconnectAfter(aWhile)
	}},
	{"one-way partition", "A node can call the others and they cannot call it, or the other way round.", func(c *cluster) {
		from := []*node{c.victim()}
		to := c.others(from...)
		if c.random.IntN(2) == 0 {
			from, to = to, from
		}
		c.cut(from, to, fmt.Sprintf("tcp dport { %d, %d }", brokerPort, controllerPort))
		c.reconnectAfter(aWhile)
	}},
	{"partial partition", "Packets from one node to one other are lost; everybody else reaches both.", func(c *cluster) {
		n := c.victim()
		c.cut([]*node{n}, c.others(n)[:1], "")
		c.reconnectAfter(aWhile)
	}},
	{"slow disk", "Each write and sync of a node takes 100 ms; then they hang.", func(c *cluster) {
		n := c.victim()
		for _, delay := range []time.Duration{100 * time.Millisecond, patience} {
			end := c.delayDisk(n, "pwrite64,pwritev,fsync,fdatasync", delay)
			time.Sleep(sessionTimeout)
			end()
		}
	}},
	{"full disk", "No block is left on a node's disk. Half the time it is then killed, and started like that." + goesOn, func(c *cluster) {
		n := c.victim()
		c.logf("the disk of %v is full", n)
		free := n.fill()
		time.Sleep(sessionTimeout) // The last blocks of its files fill up.
		c.load.awaitProgress()
		if c.random.IntN(2) == 0 {
			c.kill(n)
			c.launch(n)
			time.Sleep(sessionTimeout)
			c.load.awaitProgress()
		}
		free()
	}},
	{"lost disk", "A node is killed and comes back empty." + goesOn, func(c *cluster) {
		n := c.victim()
		c.kill(n)
		c.load.awaitProgress()
		must(c.t, os.RemoveAll(n.dir()))
		c.launch(n)
	}},
	{"reassignment", "All partitions, those of committed offsets too, go to two replicas and on to three others while a node is killed.", func(c *cluster) {
		n := c.victim()
		c.reassign(2)
		c.reassign(3)
		c.kill(n)
		c.launch(n)
	}},
}

func storm(c *cluster) {
	for range 10 {
		nodes := c.others()[:1+c.random.IntN(2)]
		c.kill(nodes...)
		c.launch(nodes...)
		time.Sleep(time.Duration(c.random.IntN(800)) * time.Millisecond)
	}
}

// cut loses the packets from some nodes to others that match.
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
	for _, n := range c.nodes {
		n.dropNothing()
	}
}

// reassign begins to move every partition, so that each node is the preferred leader of some.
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
