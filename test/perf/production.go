package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/client/loadgen"
)

// percentileTime is the length of a run from which a percentile is computed. The flag -shrink divides it.
const percentileTime = time.Minute

const (
	productionUser, productionPassword = "shop", "bench-password"
	scramLogin                         = "org.apache.kafka.common.security.scram.ScramLoginModule required"
)

// productionLoads lists the variants of the production load, with their flags of `moldau bench production`.
var productionLoads = []struct {
	name string
	// warmUp limits each of the two steps of the warm-up. It is shorter for the second load, because the first one has
	// made the JVM compile most of the code.
	warmUp time.Duration
	flags  []string
}{
	{groupProduction, 90 * time.Second, nil},
	{groupProduction + "-exactly-once", 30 * time.Second, []string{
		"--transaction", "100ms", "--config", "cleanup.policy=compact",
		"--config", "segment.ms=15000", "--config", "min.cleanable.dirty.ratio=0.3",
	}},
}

// productionCluster is a cluster whose clients use TLS, SCRAM and ACLs, and whose nodes use mutual TLS. The embedded
// testCluster uses a plaintext listener, which is idle during the load.
type productionCluster struct {
	*testCluster
	suite *suite
	kind  string
	// connection has the flags with which `moldau bench` connects as productionUser.
	connection []string
}

// measureProduction runs the production load on Apache Kafka and on Moldau, and then kills a leader of each.
func (s *suite) measureProduction(ctx context.Context) error {
	for _, kind := range s.kinds() {
		if err := s.measureProductionOf(ctx, kind); err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	return nil
}

func (s *suite) measureProductionOf(ctx context.Context, kind string) (err error) {
	c, err := s.newProductionCluster(ctx, kind)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remove(c.nodes)) }()
	if err := c.start(ctx); err != nil {
		return err
	}
	defer c.client.Close()
	if err := c.addUser(ctx); err != nil {
		return err
	}
	for _, load := range productionLoads {
		if err := c.warmUp(ctx, load.warmUp, load.flags); err != nil {
			return fmt.Errorf("warm up: %w", err)
		}
		for round := range s.options.productionRounds {
			if err := c.measure(ctx, load.name, round, load.flags); err != nil {
				return err
			}
		}
	}
	for round := 0; round < s.options.productionRounds && err == nil; round++ {
		if err := c.restoreLeaders(ctx); err != nil {
			return err
		}
		err = c.killLeader(ctx, func(metric string, value float64) {
			s.record(measurement{Metric: metric, Broker: kind, Round: round, Value: value})
		})
	}
	return err
}

func (s *suite) newProductionCluster(ctx context.Context, kind string) (*productionCluster, error) {
	certs, err := s.createCertificates(ctx)
	if err != nil {
		return nil, err
	}
	addrs, _, err := testport.Reserve(2 * clusterSize)
	if err != nil {
		return nil, err
	}
	c := &productionCluster{suite: s, kind: kind, connection: []string{
		"-b", addrs[0], "-X", "security.protocol=SASL_SSL", "-X", "sasl.mechanism=SCRAM-SHA-512",
		"-X", fmt.Sprintf("sasl.jaas.config=%s username=%q password=%q;",
			scramLogin, productionUser, productionPassword),
		"-X", "ssl.truststore.location=" + filepath.Join(certs, "ca.pem"),
	}}
	c.testCluster, err = s.installation.newClusterWith(ctx, kind, func(n int, properties map[string]string) {
		properties["listeners"] += ",CLIENT://" + addrs[n] + ",REPLICATION://" + addrs[clusterSize+n]
		for line := range strings.FieldsSeq(productionProperties) {
			key, value, _ := strings.Cut(line, "=")
			properties[key] = strings.ReplaceAll(value, "$CERTS", certs)
		}
		properties["listener.name.client.scram-sha-512.sasl.jaas.config"] = scramLogin + ";"
	})
	return c, err
}

const productionProperties = `
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENT:SASL_SSL,REPLICATION:SSL,CONTROLLER:SSL
inter.broker.listener.name=REPLICATION
listener.name.replication.ssl.client.auth=required
listener.name.controller.ssl.client.auth=required
ssl.keystore.type=PEM
ssl.keystore.location=$CERTS/localhost.pem
ssl.truststore.type=PEM
ssl.truststore.location=$CERTS/ca.pem
ssl.cipher.suites=` + cipherSuite + `
sasl.enabled.mechanisms=SCRAM-SHA-512
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:CN=localhost;User:ANONYMOUS
min.insync.replicas=2
transaction.state.log.replication.factor=3
transaction.state.log.min.isr=2
`

// createCertificates returns a directory with a CA and a certificate for localhost.
func (s *suite) createCertificates(ctx context.Context) (string, error) {
	dir, err := os.MkdirTemp(s.installation.dir, "certs")
	if err != nil {
		return "", err
	}
	return dir, s.runCommand(ctx, "certs", "node", "localhost", "--dir", dir)
}

// runCommand runs the moldau binary.
func (s *suite) runCommand(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, s.options.moldau, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("moldau %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}

// addUser creates productionUser, with access to only the topics, groups and transactions of `moldau bench`.
func (c *productionCluster) addUser(ctx context.Context) error {
	const prefix = "moldau-bench-"
	upsert := kadm.UpsertSCRAM{
		User: productionUser, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: productionPassword,
	}
	altered, err := c.admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{upsert})
	if err := errors.Join(err, altered.Error()); err != nil {
		return err
	}
	return c.suite.runCommand(ctx, "acls", "allow", productionUser, "all", "--prefixed",
		"--topic", prefix, "--group", prefix, "--transactional-id", prefix, "-b", c.nodes[0].addr)
}

// load runs `moldau bench production`. It stores the result unless the round is warmUpTurn.
func (c *productionCluster) load(
	ctx context.Context, name string, round int, duration time.Duration, flags []string,
) (*loadgen.Result, error) {
	return c.suite.loadWithoutPrefault(ctx, c.nodes, anyCPU, name, round, slices.Concat(
		[]string{"production", "-p", "12", "-r", "3", "--duration", duration.String(), "--max-bytes", "10GB"},
		c.connection, flags)...)
}

// warmUp first sends the load in many small requests, which makes a JVM compile its code sooner. It then repeats the
// real load until the compilers are nearly idle. Each step takes at most about limit.
func (c *productionCluster) warmUp(ctx context.Context, limit time.Duration, flags []string) error {
	c.suite.logf("warming up %s", c.kind)
	limit = c.suite.shrunkTime(limit)
	round := limit / 2
	if c.kind == moldau {
		round = time.Second
	}
	for _, step := range [][]string{{"--interval", "10ms"}, nil} {
		err := warmUp(ctx, c.nodes, limit, func() error {
			_, err := c.load(ctx, "", warmUpTurn, round, slices.Concat([]string{"--warmup", "0s"}, step, flags))
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *productionCluster) measure(ctx context.Context, name string, round int, flags []string) error {
	s := c.suite
	if err := s.prefault(); err != nil {
		return err
	}
	syncDisks()
	var r *loadgen.Result
	stopProbe := startIdleProbe()
	compilers, err := compilerShare(c.nodes, func() (err error) {
		r, err = c.load(ctx, name, round, s.shrunkTime(percentileTime), append([]string{"--warmup", "5s"}, flags...))
		return err
	})
	machineStalls := stopProbe()
	if err != nil {
		return err
	}
	l := latencyOf(r)
	stalls, own := countStalls(r, machineStalls)
	compilers /= r.Broker.Cores // Convert the share of a core to the share of the brokers' CPU time.
	s.recordWithPrefix(name, c.kind, round, metrics{
		// A JVM that has run for hours no longer compiles, so the time of its compilers does not count.
		"cpu": r.Broker.CPUSecondsPerGB * (1 - compilers), "p50": l.P50, "p99": l.P99, "p99.9": l.P999,
		"busy":   100 * (r.Broker.CPUSeconds + r.Load.CPUSeconds) / r.Seconds / float64(r.Load.Processors),
		"stalls": float64(stalls), "own-stalls": float64(own), "machine-stalls": float64(len(machineStalls)),
		"compilers": compilers,
	})
	return nil
}

// A stall is a time during which the machine did not run the idle probe.
type stall struct{ from, to time.Time }

const (
	// minMachineStall is the shortest delay of the idle probe that counts as a stall of the machine.
	minMachineStall = 5 * time.Millisecond
	// stallMs is how much a record must be slower than the median to count as stalled.
	stallMs = 25
)

// countStalls returns the number of intervals of a run in which a record was delayed by stallMs. own counts those of
// them that do not overlap with a stall of the machine.
func countStalls(r *loadgen.Result, machine []stall) (all, own int) {
	for i, peakMs := range r.PeakLatencies {
		if peakMs < latencyOf(r).P50+stallMs {
			continue
		}
		from := r.MeasuredFrom.Add(time.Duration(i) * loadgen.PeakInterval)
		to := from.Add(loadgen.PeakInterval + time.Duration(peakMs*float64(time.Millisecond)))
		all++
		if !slices.ContainsFunc(machine, func(s stall) bool { return s.from.Before(to) && s.to.After(from) }) {
			own++
		}
	}
	return all, own
}
