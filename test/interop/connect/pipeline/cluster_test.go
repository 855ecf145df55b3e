//go:build e2e

package pipeline

import (
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/dataserver"
	"moldau.dev/moldau/test/harness/moldau"
)

const (
	nodeCount      = 3
	sessionTimeout = 2 * time.Second

	jsonSource, avroSource  = "json-source", "avro-source"
	mirrorSink, historySink = "mirror-sink", "history-sink"
	jsonTopic               = "json.public.items"
)

type node struct {
	*moldau.Node
	connectURL string
}

// proxy returns the address of a new proxy for a server.
func (p *pipeline) proxy(server string) *dataserver.Proxy {
	proxy := dataserver.StartProxy(p.t, server)
	p.proxies = append(p.proxies, proxy)
	return proxy
}

// startNodes starts the cluster, and does not wait until it is ready.
func (p *pipeline) startNodes() {
	cluster := moldau.NewCluster(p.t, nodeCount, moldau.Options{Binary: binary, Overrides: []string{
		"default.replication.factor=3", "min.insync.replicas=2", "num.partitions=3",
		"offsets.topic.replication.factor=3", "offsets.topic.num.partitions=3",
		"transaction.state.log.replication.factor=3", "transaction.state.log.num.partitions=3",
		"group.min.session.timeout.ms=1000", "group.initial.rebalance.delay.ms=0",
		"moldau.connect.restart.backoff.max.ms=2000", "moldau.sql.listener=",
		fmt.Sprint("moldau.connect.session.timeout.ms=", sessionTimeout.Milliseconds()),
		"moldau.connect.heartbeat.interval.ms=300",
	}})
	logDir := *logs
	if logDir == "" {
		logDir = p.t.TempDir()
	}
	for i, n := range cluster.Nodes {
		worker := testport.Address(p.t)
		log := must.Get(os.Create(filepath.Join(logDir, fmt.Sprintf("node-%d.log", n.ID))))(p.t)
		n.Log = log
		n.Overrides = append(n.Overrides, "moldau.connect.listener="+worker,
			"advertised.listeners=PLAINTEXT://"+p.proxy(cluster.Brokers[i]).Addr+
				",CONTROLLER://"+cluster.Controllers[i])
		n.Launch()
		p.nodes = append(p.nodes, &node{Node: n, connectURL: "http://" + worker})
		p.t.Cleanup(func() {
			n.Kill()
			log.Close()
		})
	}
}

func (p *pipeline) createConnectors(sourceAddr string) {
	const avro = "io.confluent.connect.avro.AvroConverter"
	host, port, _ := net.SplitHostPort(sourceAddr)
	source := func(prefix string, more map[string]string) map[string]string {
		config := map[string]string{
			"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
			"database.hostname": host, "database.port": port, "database.dbname": "postgres",
			"database.user": "capture", "database.password": "capture-secret",
			"table.include.list": "public.items", "topic.prefix": prefix, "slot.name": prefix,
			"exactly.once.support": "required", "max.batch.size": "200",
			"moldau.slot.release.timeout.ms": fmt.Sprint(sessionTimeout.Milliseconds()),
		}
		maps.Copy(config, more)
		return config
	}
	for name, config := range map[string]map[string]string{
		jsonSource: source("json", nil),
		avroSource: source("avro", map[string]string{
			"key.converter": avro, "value.converter": avro, "transforms": "flatten",
			"transforms.flatten.type":                           "io.debezium.transforms.ExtractNewRecordState",
			"transforms.flatten.add.fields":                     "op",
			"transforms.flatten.delete.tombstone.handling.mode": "rewrite",
		}),
		mirrorSink: {
			"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "topics": jsonTopic,
			"connection.url":      "jdbc:postgresql://" + p.proxy(p.mirror.Addr).Addr + "/postgres",
			"connection.username": "postgres", "connection.password": dataserver.PostgresPassword,
			"insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true",
			"schema.evolution": "basic", "collection.name.format": "items",
		},
		historySink: {
			"connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector", "topics": "avro.public.items",
			"tasks.max": "2", "key.converter": avro, "value.converter": avro,
			"connection.url": "jdbc:mysql://" + p.proxy(p.history.Addr).Addr + "/test", "connection.user": "root",
			"insert.mode": "insert", "auto.evolve": "true", "table.name.format": "items",
			"transforms": "origin", "transforms.origin.type": "org.apache.kafka.connect.transforms.InsertField$Value",
			"transforms.origin.partition.field": "part",
		},
	} {
		if err := moldau.PutConnector(p.context(), p.nodes[0].connectURL, name, config); err != nil {
			p.t.Fatalf("%v\n%s", err, p.nodes[0].Output())
		}
	}
}

// explain returns what the connectors say about themselves.
func (p *pipeline) explain() string {
	var text []byte
	for _, name := range connectors() {
		output, _ := exec.CommandContext(p.context(), binary, "connectors", "explain", name,
			"--connect", p.nodes[0].connectURL).CombinedOutput()
		text = append(text, output...)
	}
	return string(text)
}

func connectors() []string { return []string{jsonSource, avroSource, mirrorSink, historySink} }
