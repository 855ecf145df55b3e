//go:build synctests

package nodes

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka/config"
)

// sessionTimeout is broker.session.timeout.ms. Like most durations in this simulation, it is a third of Kafka's
// default, because simulating less time takes less CPU time.
const sessionTimeout = 3 * time.Second

// layout describes the topology and configuration of a cluster.
type layout struct {
	// name is east or west if the run has two clusters, and is otherwise empty.
	name string
	// roles has one letter per node: b for a broker, c for a controller, and x for a combined node.
	roles string
	// dynamicQuorum makes the nodes form the cluster from empty disks, and allows voters to change (KIP-853).
	dynamicQuorum bool
	// durable sets flush.messages=1 for all topics.
	durable bool
	// keepsMetadata prevents the deletion of old metadata log segments, so that no node has to fetch a snapshot. It
	// leaves metadata.max.retention.bytes at its large default.
	keepsMetadata bool
	// balancing makes the balancer replace every broker that is offline for a second, fill it again when it returns,
	// and even out the load.
	balancing bool
	// logDirs is the number of log directories per node.
	logDirs int
	latency time.Duration
	tier    tierLayout
	// proxied makes each broker advertise the address of its proxy, which the test must start.
	proxied bool
	// retriesAtOnce keeps the share group from having a back-off.
	retriesAtOnce bool
	// defaultTimeouts leaves the settings for failure detection at their defaults.
	defaultTimeouts bool
	// brokerProperties and controllerProperties are additional settings of the nodes that have these roles.
	brokerProperties, controllerProperties map[string]string
}

func randomLayout(rng sim.RNG) layout {
	return layout{
		roles:         sim.Pick(rng, "xxx", "xxx", "xxxxx", "xxxbb", "cbbb", "cccbbb", "cccbbbbb"),
		dynamicQuorum: rng.OneIn(2), durable: rng.OneIn(2), logDirs: sim.Pick(rng, 1, 1, 2),
		latency: sim.Pick(rng, 0, 200*time.Microsecond, 3*time.Millisecond, 15*time.Millisecond),
	}
}

// id returns the cluster ID of a static quorum. A restored or a second cluster needs another one.
func (l layout) id() string {
	if l.tier.restorePoint != "" || l.name == west {
		return "MoldauSimulation00002A"
	}
	return "MoldauSimulation00001A"
}

func (l layout) dirs() []string { return []string{"/a", "/b"}[:l.logDirs] }

// properties returns the server.properties of a machine.
func (c *cluster) properties(m *machine) map[string]string {
	p := map[string]string{
		"node.id":                                                fmt.Sprint(m.id),
		"log.dirs":                                               strings.Join(c.dirs(), ","),
		"moldau.http.listener":                                   "",
		"controller.listener.names":                              "CONTROLLER",
		"listener.security.protocol.map":                         "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"broker.rack":                                            m.rack(),
		"replica.selector.class":                                 config.RackAwareReplicaSelector,
		"group.consumer.session.timeout.ms":                      "6000",
		"group.consumer.min.session.timeout.ms":                  "6000",
		"group.consumer.heartbeat.interval.ms":                   "1000",
		"group.consumer.min.heartbeat.interval.ms":               "1000",
		"auto.create.topics.enable":                              "false",
		"min.insync.replicas":                                    "2",
		"offsets.topic.num.partitions":                           "3",
		"offsets.topic.replication.factor":                       "3",
		"group.initial.rebalance.delay.ms":                       "0",
		"transaction.state.log.num.partitions":                   "2",
		"transaction.state.log.replication.factor":               "3",
		"transaction.state.log.min.isr":                          "2",
		"share.coordinator.state.topic.num.partitions":           "2",
		"share.coordinator.snapshot.update.records.per.snapshot": "20",
		"share.coordinator.state.topic.prune.interval.ms":        "6000",
		"share.coordinator.cold.partition.snapshot.interval.ms":  "8000",
		"group.share.record.lock.duration.ms":                    "2000",
		"group.share.min.record.lock.duration.ms":                "2000",
		"broker.session.timeout.ms":                              fmt.Sprint(sessionTimeout.Milliseconds()),
		"moldau.failure.detection.timeout.ms":                    "1500",
		"broker.heartbeat.interval.ms":                           "700",
		"replica.lag.time.max.ms":                                "4000",
		"leader.imbalance.check.interval.seconds":                "20",
		// Short intervals make the periodic log maintenance run often.
		"log.roll.ms":                                     "5000",
		"log.retention.check.interval.ms":                 "3000",
		"log.segment.delete.delay.ms":                     "1000",
		"moldau.scrub.interval.ms":                        "9000",
		"log.cleaner.backoff.ms":                          "1000",
		"log.flush.offset.checkpoint.interval.ms":         "7000",
		"log.flush.start.offset.checkpoint.interval.ms":   "7000",
		"metadata.log.max.record.bytes.between.snapshots": "2000",
		"metadata.log.segment.ms":                         "2000",
		"metadata.max.retention.bytes":                    "4000",
	}
	if c.defaultTimeouts {
		delete(p, "broker.session.timeout.ms")
		delete(p, "broker.heartbeat.interval.ms")
		delete(p, "moldau.failure.detection.timeout.ms")
		delete(p, "replica.lag.time.max.ms")
	}
	maps.Copy(p, c.tier.properties())
	maps.Copy(p, c.tier.diskless.properties())
	var roles, listeners, voters, addresses []string
	if m.isBroker {
		maps.Copy(p, c.brokerProperties)
		roles = append(roles, "broker")
		listeners = append(listeners, fmt.Sprintf("PLAINTEXT://%v:9092", m))
	}
	if m.isController {
		maps.Copy(p, c.controllerProperties)
		roles = append(roles, "controller")
		listeners = append(listeners, fmt.Sprintf("CONTROLLER://%v:9093", m))
	}
	p["process.roles"] = strings.Join(roles, ",")
	p["listeners"] = strings.Join(listeners, ",")
	for _, v := range c.controllers {
		voters = append(voters, v.voter())
		addresses = append(addresses, fmt.Sprintf("%v:9093", v))
	}
	if c.dynamicQuorum {
		p["controller.quorum.bootstrap.servers"] = strings.Join(addresses, ",")
		p["controller.quorum.auto.join.enable"] = strconv.FormatBool(m.isController)
	} else {
		p["controller.quorum.voters"] = strings.Join(voters, ",")
	}
	if c.proxied && m.isBroker {
		p["advertised.listeners"] = fmt.Sprintf("PLAINTEXT://proxy%d:9092", m.id)
	}
	if c.keepsMetadata {
		delete(p, "metadata.max.retention.bytes")
	}
	if c.balancing {
		p["moldau.balancer.mode"] = "continuous"
		p["moldau.balancer.replace.after.ms"] = "1000"
		p["moldau.balancer.delay.ms"] = "1000"
	}
	if c.durable {
		p["log.flush.interval.messages"] = "1"
	}
	return p
}

func (m *machine) voter() string { return fmt.Sprintf("%d@%v:9093", m.id, m) }
