//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// sickness is a fault of one node that leaves its process running.
type sickness struct {
	name string
	// isSlowdown is true if the fault delays writes instead of blocking them.
	isSlowdown bool
	// ofController makes the active controller the victim, instead of another node.
	ofController bool
	// onlyMoldau is true if the fault cannot be injected into a JVM in the same way.
	onlyMoldau bool
	inject     func(c *cluster, victim *node) (end func())
}

var sicknesses = []sickness{
	{name: "Both disks hang", inject: hangAllDisks},
	{name: "Both disks of the active controller hang", ofController: true, inject: hangAllDisks},
	{name: "One of two disks hangs", inject: func(c *cluster, victim *node) func() {
		return c.freeze(victim.disks[1])
	}},
	{name: "Followers cannot reach it", inject: func(c *cluster, victim *node) func() {
		victim.drop(onReplicationPort)
		return victim.clearDropRules
	}},
	{name: "It cannot reach the other leaders", inject: func(c *cluster, victim *node) func() {
		c.cut([]*node{victim}, c.others(victim), onReplicationPort)
		return c.reconnect
	}},
	{name: "Its link to one broker is broken", inject: func(c *cluster, victim *node) func() {
		peer := c.others(victim)[:1]
		c.cut([]*node{victim}, peer, onReplicationPort)
		c.cut(peer, []*node{victim}, onReplicationPort)
		return c.reconnect
	}},
	{name: "Its client port is blocked", inject: func(c *cluster, victim *node) func() {
		victim.drop(fmt.Sprint("tcp dport ", brokerPort))
		return victim.clearDropRules
	}},
	{name: "It runs for 1 ms in every 100 ms", isSlowdown: true, inject: func(c *cluster, victim *node) func() {
		pause := func() { victim.process.Signal(syscall.SIGSTOP) }
		resume := func() { victim.process.Signal(syscall.SIGCONT) }
		return c.alternate(pause, 99*time.Millisecond, resume, time.Millisecond)
	}},
	{name: "Each write and sync takes 100 ms", isSlowdown: true, onlyMoldau: true, inject: slowDownDisks},
	{
		name: "Each write and sync of the active controller takes 100 ms", isSlowdown: true, ofController: true,
		onlyMoldau: true, inject: slowDownDisks,
	},
	{name: "It loses 20 % of its packets", isSlowdown: true, inject: func(c *cluster, victim *node) func() {
		victim.drop("numgen random mod 100 < 20")
		return victim.clearDropRules
	}},
	{
		name: "Followers cannot reach it for 5 s in every 8 s", isSlowdown: true,
		inject: func(c *cluster, victim *node) func() {
			block := func() { victim.drop(onReplicationPort) }
			return c.alternate(block, 5*time.Second, victim.clearDropRules, 3*time.Second)
		},
	},
}

var onReplicationPort = fmt.Sprint("tcp dport ", replicationPort)

func hangAllDisks(c *cluster, victim *node) (end func()) { return c.freeze(victim.disks...) }

func slowDownDisks(c *cluster, victim *node) (end func()) {
	return c.delayDisk(victim, diskCalls, 100*time.Millisecond)
}

// freeze blocks all writes to the file systems. A process that waits for one cannot be killed, so they are also thawed
// if the test is interrupted.
func (c *cluster) freeze(disks ...string) (end func()) {
	if deadline, ok := c.t.Deadline(); ok && time.Until(deadline) < 2*waitTimeout {
		c.t.Fatal("the test's timeout could expire while a file system is frozen")
	}
	frozen, thaw := signal.NotifyContext(c.t.Context(), os.Interrupt, syscall.SIGTERM)
	for _, disk := range disks {
		run(c.t, "fsfreeze", "--freeze", disk)
	}
	ended, thawed := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(thawed)
		<-frozen.Done()
		for _, disk := range disks {
			run(c.t, "fsfreeze", "--unfreeze", disk)
		}
		select {
		case <-ended:
		case <-c.t.Context().Done():
		default:
			os.Exit(1)
		}
	}()
	return func() {
		close(ended)
		thaw()
		<-thawed
	}
}

// alternate begins and undoes a fault again and again, until end is called.
func (c *cluster) alternate(begin func(), on time.Duration, undo func(), off time.Duration) (end func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			begin()
			time.Sleep(on)
			undo()
			time.Sleep(off)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}
