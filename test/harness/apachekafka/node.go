package apachekafka

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/testport"
)

// Options configure a node. By default the node is a combined broker and controller in a single-node cluster.
// Controllers and ControllerOnly select other roles.
type Options struct {
	// LogDirs are the data directories (log.dirs). They must exist, and their paths must not contain a comma.
	LogDirs []string
	// WorkDir is the directory for the node's configuration files. It must not be one of LogDirs.
	WorkDir string
	// StaticVoters selects a static quorum (controller.quorum.voters, kraft.version 0) instead of a dynamic quorum
	// (kraft.version 1).
	StaticVoters bool
	// Controllers is the host:port of another node's controller listener. If it is set, this node is a broker only and
	// joins the cluster of that controller.
	Controllers string
	// ControllerOnly makes the node a controller without the broker role.
	ControllerOnly bool
	// Properties are additional settings. They take precedence over the defaults of this package.
	Properties map[string]string
}

// Node is the configuration of one node. Its server.properties file can start Apache Kafka or any other broker that
// reads the same format.
type Node struct {
	install *Install
	opts    Options
	addr    string
	// controller is the host:port of the controller listener.
	controller string
	file       string
	log4j      string
}

// NodeID is the default node.id of a Node.
const NodeID = 1

// NewNode reserves ports until this process exits, and writes the node's configuration files. It does not start the
// node.
func (i *Install) NewNode(o Options) (*Node, error) {
	addresses, _, err := testport.Reserve(2)
	if err != nil {
		return nil, err
	}
	n := &Node{
		install:    i,
		opts:       o,
		addr:       strings.Replace(addresses[0], "127.0.0.1", "localhost", 1),
		controller: strings.Replace(addresses[1], "127.0.0.1", "localhost", 1),
		file:       filepath.Join(o.WorkDir, "server.properties"),
		log4j:      filepath.Join(o.WorkDir, "log4j2.properties"),
	}
	p := map[string]string{
		"node.id":                   fmt.Sprint(NodeID),
		"process.roles":             "broker,controller",
		"log.dirs":                  strings.Join(o.LogDirs, ","),
		"listeners":                 "PLAINTEXT://" + n.addr + ",CONTROLLER://" + n.controller,
		"controller.listener.names": "CONTROLLER",

		"offsets.topic.replication.factor":                 "1",
		"offsets.topic.num.partitions":                     "4",
		"transaction.state.log.replication.factor":         "1",
		"transaction.state.log.min.isr":                    "1",
		"transaction.state.log.num.partitions":             "4",
		"share.coordinator.state.topic.replication.factor": "1",
		"share.coordinator.state.topic.min.isr":            "1",
		"share.coordinator.state.topic.num.partitions":     "4",
		"group.initial.rebalance.delay.ms":                 "0",
	}
	if o.StaticVoters {
		p["controller.quorum.voters"] = fmt.Sprintf("%d@%s", NodeID, n.controller)
	} else {
		p["controller.quorum.bootstrap.servers"] = n.controller
	}
	if o.Controllers != "" {
		p["process.roles"], p["listeners"], p["controller.quorum.bootstrap.servers"] = "broker", "PLAINTEXT://"+n.addr,
			o.Controllers
	}
	if o.ControllerOnly {
		p["process.roles"], p["listeners"] = "controller", "CONTROLLER://"+n.controller
	}
	maps.Copy(p, o.Properties)
	var b strings.Builder
	for _, key := range slices.Sorted(maps.Keys(p)) {
		fmt.Fprintf(&b, "%s=%s\n", key, p[key])
	}
	if err := os.WriteFile(n.file, []byte(b.String()), 0o600); err != nil {
		return nil, err
	}
	return n, os.WriteFile(n.log4j, []byte(log4jProperties), 0o600)
}

// TierProperties returns the settings with which brokers keep a tier in dir, using LocalTieredStorage. The intervals
// are short, so that a closed segment is uploaded and deleted locally within a second or two.
func TierProperties(dir string, metadataReplicas int) map[string]string {
	const metadataTopic = "rlmm.config.remote.log.metadata.topic."
	return map[string]string{
		"remote.log.storage.system.enable":          "true",
		"remote.log.storage.manager.class.name":     "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
		"rsm.config.dir":                            dir,
		"remote.log.metadata.manager.listener.name": "PLAINTEXT",
		metadataTopic + "num.partitions":            "5",
		metadataTopic + "replication.factor":        fmt.Sprint(metadataReplicas),
		metadataTopic + "min.isr":                   "1",
		"remote.log.manager.task.interval.ms":       "200",
		"log.retention.check.interval.ms":           "200",
		"log.initial.task.delay.ms":                 "200",
	}
}

// log4jProperties sends the broker's log to its standard output.
const log4jProperties = `rootLogger.level=INFO
rootLogger.appenderRef.console.ref=console
appender.console.type=Console
appender.console.name=console
appender.console.layout.type=PatternLayout
appender.console.layout.pattern=%p %d{HH:mm:ss,SSS} %c{1} %m%n
logger.config.name=org.apache.kafka.common.config.AbstractConfig
logger.config.level=WARN
`

// Addr returns the host:port of the node's client listener. It is only valid for a broker.
func (n *Node) Addr() string { return n.addr }

// ControllerAddr returns the host:port of the node's controller listener.
func (n *Node) ControllerAddr() string { return n.controller }

// PropertiesFile returns the path of the node's server.properties.
func (n *Node) PropertiesFile() string { return n.file }

// Command returns a command that runs the node with the JVM flags of Apache Kafka's start script, as in production. The
// caller must start and stop the command.
func (n *Node) Command() *exec.Cmd {
	return n.install.jvm(context.Background(), n.install.libs, n.log4j, StartScriptFlags, brokerClass, n.file)
}

// Format formats the node's empty data directories for the given cluster with kafka-storage. The feature levels are the
// defaults of the given Apache Kafka release, such as "4.0", or of the latest release if release is empty.
func (n *Node) Format(ctx context.Context, clusterID, release string) error {
	args := []string{"format", "--cluster-id", clusterID, "--config", n.file}
	if release != "" {
		args = append(args, "--release-version", release)
	}
	if !n.opts.StaticVoters && n.opts.Controllers == "" {
		args = append(args, "--standalone")
	}
	_, _, err := n.install.RunTool(ctx, StorageTool, args...)
	return err
}
