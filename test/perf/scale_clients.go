package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
)

const (
	// clientsBrokers is the size of the cluster of the group scale-clients.
	clientsBrokers = 10
	// groupsPerProcess keeps a process below a common limit of 16,384 open files. Each member has its own connection.
	groupsPerProcess = 2500
	clientsTopic     = "narrow"
)

// clientCosts lists the measurements of measureManyClients in their order.
var clientCosts = []scaleCost{
	{"join", "Connect and join, until all groups are stable", "s"},
	{"idle-cpu", "CPU of all nodes for the heartbeats", "% of a core"},
	{"idle-memory", "Private memory of all nodes", "MiB"},
	{"list", "moldau groups list", "s"},
	{"metrics", "Scrape the metrics of a broker", "s"},
	{"doctor", "moldau doctor", "s"},
	{"console", "Load the console's list of groups", "s"},
}

// measureManyClients measures a cluster with many groups. Half of them use the classic protocol and half KIP-848.
func (s *suite) measureManyClients(ctx context.Context) (err error) {
	c, err := s.installation.newLargeCluster(ctx, clientsBrokers)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, killAll(c.nodes())) }()
	var members []*memberProcess
	defer func() {
		for _, m := range members {
			err = errors.Join(err, m.stop())
		}
	}()
	join := func(ctx context.Context) error {
		for left := s.options.scale.groups; left > 0; left -= groupsPerProcess {
			m, err := startMembers(c.seeds()[0], min(left, groupsPerProcess))
			if err != nil {
				return err
			}
			members = append(members, m)
		}
		for _, m := range members {
			if err := m.awaitStable(ctx); err != nil {
				return err
			}
		}
		return nil
	}
	report := reporter(func(cost string, value float64) {
		s.record(measurement{Metric: "clients-" + cost, Broker: moldau, Value: value})
	})
	return runSteps(ctx,
		c.start,
		c.command("topics", "create", clientsTopic, "-p", fmt.Sprint(membersEach), "-r", "3"),
		report.timed("join", join),
		c.measureIdle(s.options.scale.idle, report),
		c.measureMemory(report),
		report.timed("list", c.command("groups", "list")),
		report.timed("metrics", c.get("/metrics")),
		report.timed("doctor", c.doctor()),
		report.timed("console", c.get("/api/v1/groups")),
	)
}

// memberProcess is a child process that runs runMembers.
type memberProcess struct {
	cmd    *exec.Cmd
	input  io.Closer
	output io.ReadCloser
}

func startMembers(addr string, groups int) (_ *memberProcess, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	// The process has no context, because the end of its input stops it.
	m := &memberProcess{cmd: exec.CommandContext(context.Background(), self,
		"-scale-clients-of", addr, "-scale-groups", strconv.Itoa(groups))}
	m.cmd.Stderr = os.Stderr
	if m.input, err = m.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if m.output, err = m.cmd.StdoutPipe(); err != nil {
		return nil, err
	}
	return m, m.cmd.Start()
}

// awaitStable waits until all groups of the process are stable.
func (m *memberProcess) awaitStable(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { _ = m.output.Close() })()
	if _, err := bufio.NewReader(m.output).ReadString('\n'); err != nil {
		return fmt.Errorf("wait for the groups of process %d: %w", m.cmd.Process.Pid, err)
	}
	return nil
}

// stop makes the members leave their groups. It returns an error if a member has failed at any time.
func (m *memberProcess) stop() error { return errors.Join(m.input.Close(), m.cmd.Wait()) }

// runMembers runs groups against the cluster of the broker at addr. It prints a line when all groups are stable, and
// returns at the end of its standard input.
func runMembers(ctx context.Context, addr string, groups int) error {
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = io.Copy(io.Discard, os.Stdin)
	}()
	specs, err := findCoordinators(ctx, addr, groups)
	if err != nil {
		return err
	}
	return withStableGroups(ctx, &broker{addr: addr}, specs, func(ctx context.Context, g *groupSet) error {
		fmt.Println("stable")
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-done:
		}
		if slices.ContainsFunc(g.groups, isUnstable) {
			return errors.New("a group is no longer stable")
		}
		return nil
	})
}

// findCoordinators returns new groups with the addresses of their coordinators.
func findCoordinators(ctx context.Context, addr string, groups int) (specs []groupSpec, err error) {
	ctx, cancel := context.WithTimeout(ctx, stableTimeout)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	names := make([]string, groups)
	for n := range names {
		names[n] = fmt.Sprintf("group-%d-%d", os.Getpid(), n)
	}
	found := kadm.NewClient(cl).FindGroupCoordinators(ctx, names...)
	for kerr.IsRetriable(found.Error()) && pause.For(ctx, memberRetryDelay) == nil {
		found = kadm.NewClient(cl).FindGroupCoordinators(ctx, names...)
	}
	for n, name := range names {
		specs = append(specs, groupSpec{
			protocol: []string{client.ClassicGroup, client.ConsumerGroup}[n%2], topic: clientsTopic, size: membersEach,
			name: name, coordinator: net.JoinHostPort(found[name].Host, fmt.Sprint(found[name].Port)),
		})
	}
	return specs, found.Error()
}
