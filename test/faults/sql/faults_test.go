//go:build e2e

package sql

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/moldau"
)

var (
	binary     string
	rounds     = flag.Int("rounds", 1, "number of times that each fault is injected")
	queryCount = flag.Int("queries", 50, "number of persistent queries")
	seed       = flag.Uint64("seed", 1, "seed for the input and for the choice of nodes")
)

func TestMain(m *testing.M) { os.Exit(moldau.Main(m, &binary)) }

var faults = []struct {
	name string
	// inject returns the function that ends the fault.
	inject func(*cluster, *node) (repair func())
}{
	{"kill", func(c *cluster, n *node) func() {
		c.kill(n)
		return n.Launch
	}},
	{"pause", func(c *cluster, n *node) func() {
		c.signal(n, syscall.SIGSTOP)
		return func() { c.signal(n, syscall.SIGCONT) }
	}},
	{"kill the SQL process of", func(c *cluster, n *node) func() {
		if !c.signalSQL(n, syscall.SIGKILL) {
			c.t.Fatal("the node has no SQL process")
		}
		return func() {} // The node restarts it.
	}},
	{"pause the SQL process of", func(c *cluster, n *node) func() {
		c.signalSQL(n, syscall.SIGSTOP)
		return func() { c.signalSQL(n, syscall.SIGCONT) }
	}},
}

func TestResultsStayExactWhileNodesAreKilledPausedAndAdded(t *testing.T) {
	c, queries := startCluster(t), newQueries(*queryCount)
	c.define(queries)
	l := startLoad(c, queries)
	c.awaitProgress(l)
	random := rand.New(rand.NewPCG(*seed, 0))
	for i := range *rounds * len(faults) {
		if i == 2 {
			c.addAndAwaitTasks()
		}
		fault, n := faults[i%len(faults)], c.nodes[random.IntN(len(c.nodes))]
		t.Log(fault.name, "node", n.ID)
		repair := fault.inject(c, n)
		c.awaitProgress(l)
		repair()
		c.awaitRecovery(n)
		c.awaitProgress(l)
	}
	l.stopInput()
	c.eventually("all results", func(context.Context) error { return l.checkComplete(l.acknowledged()) })
	for _, n := range c.nodes {
		c.eventually(fmt.Sprint("exact pull queries on node ", n.ID), func(ctx context.Context) error {
			return checkPullQueries(ctx, n, l)
		})
	}
	l.checkNoSurplus()
}

func (c *cluster) define(queries []query) {
	statements := []string{sources}
	for user := range users {
		statements = append(statements, fmt.Sprintf("INSERT INTO users (name, city) VALUES ('u%d', 'c%[1]d');", user))
	}
	for _, q := range queries {
		statements = append(statements, q.statement())
	}
	for i, statement := range statements {
		_, err := c.nodes[i%len(c.nodes)].sql.Execute(c.t.Context(), statement)
		must.OK(c.t, err)
	}
}

// awaitProgress waits until all queries have processed input that is written after the call.
func (c *cluster) awaitProgress(l *load) {
	c.t.Helper()
	end := len(l.acknowledged()) + 10*users
	c.eventually("new results of all queries", func(context.Context) error {
		events := l.acknowledged()
		if len(events) < end {
			return errors.New("the input is not acknowledged")
		}
		return l.checkComplete(events[:end])
	})
}

// awaitRecovery waits until the cluster can tolerate the next fault.
func (c *cluster) awaitRecovery(n *node) {
	c.awaitReady()
	cl := c.connect()
	defer cl.Close()
	c.eventually("the recovery", func(ctx context.Context) error {
		topics, err := kadm.NewClient(cl).ListTopicsWithInternal(ctx)
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if len(p.ISR) < len(p.Replicas) {
				err = fmt.Errorf("%s-%d is under-replicated", p.Topic, p.Partition)
			}
		})
		return errors.Join(err, n.sql.CheckRunning(ctx, *queryCount))
	})
}

var activeTasks = regexp.MustCompile(`Received a new assignment.* active=\d`)

func (c *cluster) addAndAwaitTasks() {
	n := c.add(c.NewBroker(len(c.nodes) + 1))
	c.awaitReady()
	c.eventually("tasks on a new node", func(context.Context) error {
		if !activeTasks.MatchString(n.Output()) {
			return errors.New("its log shows no active task")
		}
		return nil
	})
}

func checkPullQueries(ctx context.Context, n *node, l *load) error {
	for _, q := range l.queries {
		for user := 0; user < users && q.count != nil; user++ {
			rows, err := n.sql.Execute(ctx, fmt.Sprintf("SELECT n FROM %s WHERE buyer = 'u%d';", q.name, user))
			if err != nil {
				return err
			}
			if want := q.count(l.acknowledged(), user); len(rows) != 1 || rows[0]["N"] != strconv.Itoa(want) {
				return fmt.Errorf("%s has %v for user %d, want %d", q.name, rows, user, want)
			}
		}
	}
	return nil
}
