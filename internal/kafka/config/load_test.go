package config

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
)

func files(m map[string]string) func(string) ([]byte, error) {
	return func(name string) ([]byte, error) {
		if text, ok := m[name]; ok {
			return []byte(text), nil
		}
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
}

func host() string { return "box" }

func TestDefaultConfigurationIsValid(t *testing.T) {
	s, warnings, err := Load(Sources{})
	if err != nil || len(warnings) > 0 {
		t.Fatalf("Load: %v, warnings %q", err, warnings)
	}
	b := s.Broker
	if !b.IsBroker || !b.IsController || b.NodeID != 1 || !slices.Equal(b.LogDirs, []string{"./moldau-data"}) ||
		b.MetadataDir != "./moldau-data" {
		t.Errorf("roles, id or dirs: %+v", b)
	}
	if len(b.AdvertisedListeners) != 1 || b.AdvertisedListeners[0].String() != "PLAINTEXT://localhost:9092" ||
		b.InterBrokerListener != "PLAINTEXT" {
		t.Errorf("advertised %v, between brokers %v", b.AdvertisedListeners, b.InterBrokerListener)
	}
	if len(b.AdvertisedControllerListeners) != 1 ||
		b.AdvertisedControllerListeners[0].String() != "CONTROLLER://localhost:9093" {
		t.Errorf("controller %v", b.AdvertisedControllerListeners)
	}
	if b.HTTPListener != "localhost:9080" || b.OffsetsTopicReplicationFactor != 3 || b.GroupInitialRebalanceDelay != 0 {
		t.Errorf("http %q, offsets %d, delay %v",
			b.HTTPListener, b.OffsetsTopicReplicationFactor, b.GroupInitialRebalanceDelay)
	}
}

// The defaults also apply to the nodes of a cluster that is configured only with overrides.
func TestDefaultsKeepTheMinISROfInternalTopics(t *testing.T) {
	s, _, err := Load(Sources{})
	if err != nil || s.Broker.TransactionStateLogMinISR != 2 || s.Broker.ShareCoordinatorStateTopicMinISR != 2 {
		t.Errorf("got %d and %d with the error %v",
			s.Broker.TransactionStateLogMinISR, s.Broker.ShareCoordinatorStateTopicMinISR, err)
	}
}

func TestSingleNodeDefaultsFollowExplicitSettings(t *testing.T) {
	for _, c := range []struct {
		overrides []string
		name      string
		want      string
		set       bool
	}{
		{
			[]string{"listeners=PLAINTEXT://localhost:1,CONTROLLER://127.0.0.1:2"},
			"controller.quorum.bootstrap.servers",
			"127.0.0.1:2",
			true,
		},
		{
			[]string{"listeners=PLAINTEXT://:1,CONTROLLER://:2"},
			"controller.quorum.bootstrap.servers",
			"localhost:2",
			true,
		},
		{[]string{"controller.quorum.voters=1@localhost:9093"}, "controller.quorum.bootstrap.servers", "", true},
		{[]string{"process.roles=broker"}, "listeners", "PLAINTEXT://localhost:9092", true},
		{
			[]string{"process.roles=broker", "listeners=PLAINTEXT://localhost:1"},
			"listeners",
			"PLAINTEXT://localhost:1",
			true,
		},
		{[]string{"process.roles=controller"}, "listeners", "CONTROLLER://localhost:9093", true},
		{[]string{"log.dir=/d"}, "log.dirs", "", false},
		{[]string{"log.dir=/d"}, "log.dir", "/d", true},
	} {
		s, _, err := Load(Sources{Overrides: c.overrides, Hostname: host})
		if err != nil {
			t.Errorf("%v: %v", c.overrides, err)
			continue
		}
		if got, set := s.Get(c.name); got != c.want || set != c.set {
			t.Errorf("%v: %s = %q %v, want %q %v", c.overrides, c.name, got, set, c.want, c.set)
		}
	}
}

const combined = `process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
log.dirs=/d
`

func TestConfigSourcesApplyInOrderOfPrecedence(t *testing.T) {
	read := files(map[string]string{
		"f": combined + "num.partitions=2\nnum.io.threads=2\nnum.network.threads=2\nbackground.threads=2",
	})
	s, _, err := Load(Sources{
		File: "f", ReadFile: read,
		Properties: map[string]string{"num.io.threads": "3", "num.network.threads": "3", "background.threads": "3"},
		Environ: []string{
			"KAFKA_NUM_NETWORK_THREADS=4", "KAFKA_BACKGROUND_THREADS=4", "CLUSTER_ID=abc", "KAFKA_HEAP_OPTS=-Xmx1G",
			"PATH=/bin",
		},
		Overrides: []string{"background.threads = 5"},
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string][2]string{
		"num.partitions":             {"2", "f:7"},
		"num.io.threads":             {"3", "the program"},
		"num.network.threads":        {"4", "environment variable KAFKA_NUM_NETWORK_THREADS"},
		"background.threads":         {"5", "--override"},
		"default.replication.factor": {"1", ""},
	} {
		value, _ := s.Get(name)
		if got := [2]string{value, s.Origin(name)}; got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	if s.ClusterID != "abc" {
		t.Errorf("cluster id %q", s.ClusterID)
	}
	if _, set := s.Explicit()["heap.opts"]; set {
		t.Error("KAFKA_HEAP_OPTS was taken for configuration")
	}
}

func TestEnvironmentVariablesMapToConfigKeys(t *testing.T) {
	for variable, want := range map[string]string{
		"KAFKA_LOG_DIRS": "log.dirs", "KAFKA_SASL_ENABLED_MECHANISMS": "sasl.enabled.mechanisms",
		"KAFKA_LISTENER_NAME_MY__LISTENER_SSL_KEYSTORE_LOCATION": "listener.name.my_listener.ssl.keystore.location",
		"KAFKA_LISTENER_NAME_SASL_SCRAM___SHA___512_X":           "listener.name.sasl.scram-sha-512.x",
		"KAFKA_CFG_NODE_ID": "node.id", "KAFKA_KRAFT_CLUSTER_ID": "",
		"KAFKA_HEAP_OPTS": "", "KAFKA_JMX_HOSTNAME": "", "LOG_DIRS": "", "KAFKA_": "", "kafka_log_dirs": "",
	} {
		if got, _ := EnvironmentKey(variable); got != want {
			t.Errorf("%s: %q, want %q", variable, got, want)
		}
	}
	s, _, err := Load(Sources{
		Environ: []string{
			"KAFKA_PORT=tcp://10.0.0.1:9092", "KAFKA_SERVICE_HOST=10.0.0.1", "KAFKA_PORT_9092_TCP_PROTO=tcp",
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	for name := range s.Explicit() {
		if strings.HasPrefix(name, "port") || strings.HasPrefix(name, "service") {
			t.Errorf("a service link became %s", name)
		}
	}
}

// Bitnami's image uses the prefix KAFKA_CFG_ and its own variable for the cluster ID.
func TestLoadAcceptsBitnamiEnvironmentVariables(t *testing.T) {
	s, warnings, err := Load(Sources{Environ: []string{
		"KAFKA_CFG_PROCESS_ROLES=broker,controller", "KAFKA_CFG_NODE_ID=7",
		"KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=7@localhost:9093",
		"KAFKA_CFG_LISTENERS=PLAINTEXT://localhost:9092,CONTROLLER://:9093",
		"KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER",
		"KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
		"KAFKA_KRAFT_CLUSTER_ID=abc", "KAFKA_ENABLE_KRAFT=yes",
	}})
	if err != nil || len(warnings) > 0 {
		t.Fatal(warnings, err)
	}
	if _, set := s.Explicit()["group.initial.rebalance.delay.ms"]; s.Broker.NodeID != 7 || s.ClusterID != "abc" || set {
		t.Errorf("node %d of cluster %s, with our defaults: %t", s.Broker.NodeID, s.ClusterID, set)
	}
}

// If environment variables provide a complete KRaft configuration, Load must not apply the defaults for a single-node
// cluster.
func TestCompleteEnvironmentConfigDisablesSingleNodeDefaults(t *testing.T) {
	s, _, err := Load(Sources{Environ: []string{
		"KAFKA_PROCESS_ROLES=broker,controller", "KAFKA_NODE_ID=3", "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,3@b:9093",
		"KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093", "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://b:9092",
		"KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
	}})
	if err != nil {
		t.Fatal(err)
	}
	b := s.Broker
	if b.OffsetsTopicReplicationFactor != 3 || b.HTTPListener != "localhost:9080" || len(b.BootstrapServers) != 0 ||
		b.NodeID != 3 {
		t.Errorf("replication factor %d, http %q, bootstrap %v, id %d",
			b.OffsetsTopicReplicationFactor, b.HTTPListener, b.BootstrapServers, b.NodeID)
	}
	if got := b.AdvertisedControllerListeners[0].Address(); got != "b:9093" {
		t.Errorf("the controller is at %s, want its address among the voters", got)
	}
}

func TestLoadErrorsIncludeLocationAndHint(t *testing.T) {
	for _, c := range []struct{ add, want string }{
		{
			"num.io.threads=0", "Invalid value 0 for configuration num.io.threads: " +
				"Value must be at least 1 (set at f:7). " +
				"Set a number of 1 or more, or remove the line for the default, 8.",
		},
		{
			"num.io.threads=x", "Invalid value x for configuration num.io.threads: " +
				"Not a number of type INT (set at f:7). Set a number of 1 or more",
		},
		{`num.io.threads="8"`, "(set at f:7). Remove the quotes"},
		{"group.share.max.size=5000", "Set a number from 1 to 1000"},
		{"auto.create.topics.enable=yes", "Expected value to be either true or false (set at f:7). Set true or false"},
		{
			"log.cleanup.policy=keep",
			"String must be one of: compact, delete (set at f:7). Set a comma-separated list of compact, delete",
		},
		{"sasl.login.refresh.window.factor=x", "Set a number, or remove"},
		{
			"listeners=PLAINTEXT://:9092", "controller.listener.names must only contain values appearing in the " +
				"'listeners' configuration when running the KRaft controller role (process.roles=broker,controller " +
				"at f:1, controller.listener.names=CONTROLLER at f:5, listeners=PLAINTEXT://:9092 at f:7). " +
				"Add CONTROLLER://:9093 to listeners.",
		},
		{
			"listeners=nonsense",
			"Unable to parse nonsense to a broker endpoint (listeners=nonsense at f:7). Write NAME://host:port",
		},
		{
			"listeners=FOO://:1,CONTROLLER://:2", "No security protocol defined for listener FOO " +
				"(listeners=FOO://:1,CONTROLLER://:2 at f:7). " +
				"Add the listener's name to listener.security.protocol.map, for instance FOO:PLAINTEXT.",
		},
		{"listeners=PLAINTEXT://:1,CONTROLLER://:1", "Each listener must have a different port"},
		{"listeners=PLAINTEXT://:1,PLAINTEXT://:2", "Each listener must have a different name"},
		{"listeners=CONTROLLER://:9093", "There must be at least one broker advertised listener."},
		{
			"advertised.listeners=PLAINTEXT://0.0.0.0:9092", "advertised.listeners cannot use the nonroutable " +
				"meta-address 0.0.0.0. Use a routable IP address (advertised.listeners=PLAINTEXT://0.0.0.0:9092 at " +
				"f:7). Clients connect to the advertised address",
		},
		{"advertised.listeners=PLAINTEXT://[::]:9092", "nonroutable meta-address ::"},
		{
			"advertised.listeners=SSL://a:1",
			"inter.broker.listener.name must be a listener name defined in advertised.listeners",
		},
		{"inter.broker.listener.name=NOPE", "Listener with name NOPE defined in inter.broker.listener.name not found"},
		{
			"inter.broker.listener.name=PLAINTEXT\nsecurity.inter.broker.protocol=PLAINTEXT",
			"Only one of inter.broker.listener.name and security.inter.broker.protocol should be set " +
				"(inter.broker.listener.name=PLAINTEXT at f:7, security.inter.broker.protocol=PLAINTEXT at f:8). " +
				"Remove the latter.",
		},
		{"broker.id=7", "`node.id` and `broker.id` must be set to the same value."},
		{
			"controller.quorum.voters=2@localhost:9093", "the node id 1 must be included in the set of voters " +
				"controller.quorum.voters=Set(2) (process.roles=broker,controller at f:1, node.id=1 at f:2, " +
				"controller.quorum.voters=2@localhost:9093 at f:7). Correct node.id, or add the entry 1@host:port.",
		},
		{
			"controller.quorum.voters=localhost:9093",
			"Each entry should be in the form `{id}@{host}:{port}` (set at f:7)",
		},
		{
			"controller.quorum.bootstrap.servers=localhost",
			"Failed to parse host name from localhost for the configuration controller.quorum.bootstrap.servers.",
		},
		{
			"controller.quorum.bootstrap.servers=",
			"either controller.quorum.bootstrap.servers must contain the set of bootstrap controllers",
		},
		{
			"process.roles=broker", "controller.listener.names must not contain a value appearing in the 'listeners' " +
				"configuration when running KRaft with just the broker role",
		},
		{"process.roles=controller", "must only contain KRaft controller listeners"},
		{"process.roles=king", "String must be one of: broker, controller"},
		{
			"listener.security.protocol.map=PLAINTEXT:FOO", "Invalid security protocol `FOO` defined in " +
				"listener.security.protocol.map (listener.security.protocol.map=PLAINTEXT:FOO at f:7). " +
				"Use one of PLAINTEXT, SSL",
		},
		{
			"queued.max.request.bytes=5", "queued.max.request.bytes must be larger or equal to " +
				"socket.request.max.bytes (queued.max.request.bytes=5 at f:7, socket.request.max.bytes=104857600 by " +
				"default). Increase the former",
		},
		{"max.connections.per.ip=0", "max.connections.per.ip can be set to zero only if"},
		{"log.roll.ms=0", "log.roll.ms must be greater than or equal to 1"},
		{"log.retention.hours=0", "log.retention.ms must be unlimited (-1) or, greater than or equal to 1"},
		{
			"replica.fetch.wait.max.ms=60000",
			"replica.fetch.wait.max.ms should always be less than or equal to replica.lag.time.max.ms",
		},
		{
			"group.consumer.session.timeout.ms=5000",
			"group.consumer.session.timeout.ms must be greater than or equal to group.consumer.min.session.timeout.ms",
		},
		{"cordoned.log.dirs=/x", "Missing entries : /x"},
		{
			"group.coordinator.rebalance.protocols=consumer", "Disabling the 'classic' protocol is not supported " +
				"(group.coordinator.rebalance.protocols=consumer at f:7). Remove the line.",
		},
		{"moldau.http.listener=9080", "Expected host:port, for instance localhost:9080"},
		{"a=\\u12", `line 7: malformed \uxxxx encoding`},
	} {
		_, _, err := Load(Sources{File: "f", ReadFile: files(map[string]string{"f": combined + c.add}), Hostname: host})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s:\n got %v\nwant %s", c.add, err, c.want)
		}
	}
	// A wildcard address such as 0.0.0.0 in controller.quorum.voters must cause a warning, not an error.
	voters := combined + "advertised.listeners=PLAINTEXT://a:9092\ncontroller.quorum.voters=1@0.0.0.0:9093\n" +
		"controller.quorum.bootstrap.servers=\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n"
	if _, warnings, err := Load(Sources{
		File:     "f",
		ReadFile: files(map[string]string{"f": voters}),
		Hostname: host,
	}); err != nil ||
		!strings.Contains(fmt.Sprint(warnings), "controller.quorum.voters=1@0.0.0.0:9093 is a wildcard address") {
		t.Errorf("0.0.0.0 among the voters: %v, %v", warnings, err)
	}
	_, _, err := Load(Sources{File: "missing", ReadFile: files(nil)})
	if err == nil || !strings.Contains(err.Error(), "missing") {
		t.Errorf("missing file: got %v", err)
	}
	_, _, err = Load(Sources{Properties: map[string]string{"num.io.threads": "0"}})
	for _, want := range []string{
		"num.io.threads", `"process.roles" which has no default value`, `"node.id"`, `"controller.listener.names"`,
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v does not contain %s", err, want)
		}
	}
	if _, _, err = Load(Sources{Overrides: []string{"novalue"}}); err == nil {
		t.Error("--override without = was accepted")
	}
}

// One call of Load must report every configuration error exactly once, whether it is in the file, the environment or an
// override.
func TestLoadReportsAllErrorsAtOnce(t *testing.T) {
	text := combined + `num.io.threads=0
log.retention.bytes=much
replica.fetch.wait.max.ms=60000
log.roll.ms=0
broker.rack=\u12
authorizer.class.name=com.example.Authorizer
config.providers=vault
config.providers.vault.class=com.example.Vault
num.partitions=${vault:a:b}
listeners=PLAINTEXT://:9092
`
	s, warnings, err := Load(Sources{
		File:      "f",
		ReadFile:  files(map[string]string{"f": text}),
		Hostname:  host,
		Environ:   []string{"KAFKA_GROUP_MAX_SIZE=none"},
		Overrides: []string{"inter.broker.listener.name=NOPE", "novalue", "max.connections.per.ip.overrides=a"},
	})
	if s == nil || err == nil {
		t.Fatalf("%v, %v", s, err)
	}
	for _, want := range []string{
		"line 11: malformed", `--override "novalue"`, `config.providers names "vault"`,
		"configuration num.io.threads: Value must be at least 1 (set at f:7)",
		"configuration log.retention.bytes: Not a number of type LONG (set at f:8)",
		"configuration group.max.size: Not a number of type INT (set by environment variable KAFKA_GROUP_MAX_SIZE)",
		"is not supported (authorizer.class.name=com.example.Authorizer at f:12)",
		"(replica.socket.timeout.ms=30000 by default, replica.fetch.wait.max.ms=60000 at f:9)",
		"(replica.fetch.wait.max.ms=60000 at f:9, replica.lag.time.max.ms=30000 by default)",
		"log.roll.ms must be greater than or equal to 1 (log.roll.ms=0 at f:10)",
		`"a" has no colon (max.connections.per.ip.overrides=a by --override)`,
		"inter.broker.listener.name not found in listener.security.protocol.map (inter.broker.listener.name=NOPE by " +
			"--override)",
		"must only contain values appearing in the 'listeners' configuration",
	} {
		if strings.Count(err.Error(), want) != 1 {
			t.Errorf("the error does not contain %q exactly once", want)
		}
	}
	if n := strings.Count(err.Error(), "\n") + 1; n != 13 || t.Failed() {
		t.Errorf("%d errors, warnings %q:\n%v", n, warnings, err)
	}
}

func TestSecretsStayOutOfErrors(t *testing.T) {
	_, _, err := Load(Sources{
		File:     "f",
		ReadFile: files(map[string]string{"f": combined + "ssl.keystore.password=hunter2\nnum.io.threads=0"}),
	})
	if err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("error %v", err)
	}
}

func TestLoadWarnsAboutUnknownAndIneffectiveKeys(t *testing.T) {
	for _, c := range []struct{ add, want string }{
		{
			"zookeeper.connect=localhost:2181",
			"zookeeper.connect (f:7) has no effect: there is no ZooKeeper since Kafka 4.0",
		},
		{"zookeeper.session.timeout.ms=1", "there is no ZooKeeper"},
		{"inter.broker.protocol.version=3.0", "metadata.version"},
		{"log.message.format.version=3.0", "one record format"},
		{"broker.id=1", ""},
		{"log.diskless.enable=true", "log.diskless.enable=true has no effect"},
		{"log.diskless.enable=true\nmoldau.store.url=/store", ""},
		{
			"num.io.thread=3",
			"num.io.thread (f:7) is not a known configuration and has no effect; did you mean num.io.threads?",
		},
		{"ssl.keystore.locatoin=x", "did you mean ssl.keystore.location?"},
		{"retention.ms=3", "it is a topic configuration; the broker-level default for all topics is log.retention.ms"},
		{"totally.different.thing.of.a.plugin=1", "is not a known configuration and has no effect"},
		{
			"num.partitions=1\nnum.partitions=2",
			"num.partitions is set twice, at f:7 and at f:8; the last value is used",
		},
		{
			"broker.heartbeat.interval.ms=8000",
			"broker.heartbeat.interval.ms (8000 ms) must be less than or equal to half",
		},
		{
			"controller.quorum.voters=1@0.0.0.0:9093", "controller.quorum.voters=1@0.0.0.0:9093 is a wildcard " +
				"address, which other nodes cannot connect to: set 1@box:9093",
		},
		{"controller.quorum.bootstrap.servers=[::]:9093", "other nodes cannot connect to: set box:9093"},
		{"controller.quorum.bootstrap.servers=:9093", "set box:9093"},
		{"listener.name.plaintext.max.connections=5", ""},
		{
			"listener.name.plaintext.ssl.provider=x",
			"have no effect: listener.name.plaintext.ssl.provider (Moldau uses Go's TLS",
		},
		{
			"listener.name.plaintext.sasl.kerberos.kinit.cmd=x",
			"have no effect: listener.name.plaintext.sasl.kerberos.kinit.cmd (tickets",
		},
		{"listener.name.http.ssl.client.auth=required\nlistener.name.controller.scram-sha-512.sasl.jaas.config=x", ""},
		{
			"listener.name.CONTROLLER.ssl.cipher.suites=required",
			"listener.name.CONTROLLER.ssl.cipher.suites (f:7) has no effect: write the key in lower case",
		},
		{"listener.name.controller.PLAIN.sasl.jaas.config=x", "write the key in lower case"},
		{
			"listener.name.controler.ssl.cipher.suites=required",
			"has no effect: it does not name a listener in listener.security.protocol.map",
		},
		{
			"listener.name.controller.ssl.cipher.suties=required",
			"has no effect: ssl.cipher.suties is not a known configuration; did you mean ssl.cipher.suites?",
		},
		{
			"listener.name.controller.scram.sha.512.sasl.jaas.config=x",
			"scram.sha.512.sasl.jaas.config is not a known configuration",
		},
		{
			"listener.name.controller.plain.ssl.cipher.suites=required",
			"plain.ssl.cipher.suites is not a known configuration",
		},
		{
			"listener.name.controller.sasl.jaas.config=x",
			"has no effect: it must be set as listener.name.<listener>.<mechanism>.sasl.jaas.config",
		},
		{"sasl.jaas.config=x", "sasl.jaas.config (f:7) has no effect: it must be set as"},
		{"super.users=User:a\nauthorizer.class.name=", ""},
		{"num.io.threads=8\nnum.network.threads=3", ""},
		{
			"num.io.threads=16\nremote.log.manager.thread.pool.size=5\nnum.network.threads=8",
			"These settings have no effect: remote.log.manager.thread.pool.size (transfers are paced " +
				"continuously, and indexes stay cached until their space is needed); " +
				"num.io.threads, num.network.threads (Moldau does not use these thread pools",
		},
		{
			"sasl.enabled.mechanisms=PLAIN,PLAIN",
			"sasl.enabled.mechanisms contains duplicates, which are ignored: PLAIN",
		},
		{"listeners=PLAINTEXT://:9092,CONTROLLER://localhost:9093", "remote clients are directed to box:9092"},
	} {
		_, warnings, err := Load(Sources{
			File:     "f",
			ReadFile: files(map[string]string{"f": combined + c.add}),
			Hostname: host,
		})
		if err != nil {
			t.Errorf("%s: %v", c.add, err)
		}
		// Some test cases set the key "listeners", which the base configuration also sets. Ignore the resulting warning
		// about a duplicate key.
		warnings = slices.DeleteFunc(warnings, func(w Warning) bool {
			return strings.HasPrefix(string(w), "listeners is set twice")
		})
		if got := fmt.Sprint(warnings); c.want == "" && len(warnings) > 0 || !strings.Contains(got, c.want) {
			t.Errorf("%s:\n got %s\nwant %s", c.add, got, c.want)
		}
	}
	_, warnings, err := Load(Sources{
		File:     "f",
		ReadFile: files(map[string]string{"f": strings.Replace(combined, "node.id", "broker.id", 1)}),
	})
	if err != nil || len(warnings) != 1 || !strings.Contains(string(warnings[0]), "use node.id") {
		t.Errorf("broker.id alone: %v, %q", err, warnings)
	}
}

func TestConfigProvidersExpandVariables(t *testing.T) {
	text := combined + `
config.providers=env,file,dir
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.env.param.allowlist.pattern=MY_.*
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.file.param.allowed.paths=/secrets
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
ssl.keystore.password=${file:/secrets/a.properties:password}
ssl.key.password=${dir:/secrets:key}
broker.rack=rack-${env:MY_RACK}-${env:HOME}-${other:x}
ssl.truststore.password=${file:/etc/passwd:root}
`
	s, _, err := Load(Sources{
		File: "f", Environ: []string{"MY_RACK=7", "HOME=/root"},
		ReadFile: files(map[string]string{
			"f":                     text,
			"/secrets/a.properties": "password=p\\u0041",
			"/secrets/key":          "k\n",
			"/etc/passwd":           "root=x",
		}),
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"ssl.keystore.password": "pA", "ssl.key.password": "k\n", "broker.rack": "rack-7-${env:HOME}-${other:x}",
		"ssl.truststore.password": "${file:/etc/passwd:root}",
	} {
		if got, _ := s.Get(name); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
	for _, bad := range []string{
		"config.providers=x", "config.providers=x\nconfig.providers.x.class=my.Own",
		"config.providers=x\nconfig.providers.x.class=FileConfigProvider\nbroker.rack=${x:/nowhere:k}",
		"config.providers=x\nconfig.providers.x.class=EnvVarConfigProvider\nbroker.rack=${x:path:k}",
	} {
		if _, _, err := Load(Sources{File: "f", ReadFile: files(map[string]string{"f": combined + bad})}); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
	// Without config.providers, variable references are left unchanged.
	s, _, err = Load(Sources{File: "f", ReadFile: files(map[string]string{"f": combined + "broker.rack=${env:HOME}"})})
	if err != nil || s.Broker.Rack != "${env:HOME}" {
		t.Errorf("%v, rack %q", err, s.Broker.Rack)
	}
}

func FuzzLoad(f *testing.F) {
	f.Add(combined)
	f.Add(combined +
		"listener.name.x.sasl.jaas.config=a\nmax.connections.per.ip.overrides=a:1,::1:2\nlog.roll.jitter.ms=5")
	f.Add("config.providers=a\nconfig.providers.a.class=EnvVarConfigProvider\nx=${a:b}")
	f.Fuzz(func(t *testing.T, text string) {
		s, _, err := Load(Sources{File: "f", ReadFile: files(map[string]string{"f": text}), Hostname: host})
		if s == nil && err == nil {
			t.Fatal("neither a configuration nor an error")
		}
		if err == nil {
			DescribeBroker(s, nil, nil)
			ResolveBroker(s, map[string]string{"log.retention.ms": "1"}, map[string]string{"listeners": text})
		}
	})
}

// To start a second node on the same machine, it must be enough to set the client listener. The controller listener
// then defaults to the next port.
func TestControllerListenerIsDerivedFromClientListener(t *testing.T) {
	for listeners, want := range map[string]string{
		"PLAINTEXT://localhost:9192":                          "localhost:9193",
		"PLAINTEXT://localhost:0":                             "localhost:0",
		"PLAINTEXT://localhost:9192,CONTROLLER://localhost:7": "localhost:7",
	} {
		s, _, err := Load(Sources{Overrides: []string{"listeners=" + listeners}})
		if err != nil {
			t.Errorf("%s: %v", listeners, err)
			continue
		}
		if got := s.Broker.BootstrapServers; len(got) != 1 || got[0] != want || len(s.Broker.Listeners) != 2 {
			t.Errorf("%s: the controller is at %s, want %s; listeners %v", listeners, got, want, s.Broker.Listeners)
		}
	}
}

// The settings that Load suggests in its error about a ZooKeeper-mode configuration must form a valid KRaft
// configuration.
func TestErrorForZooKeeperPropertiesSuggestsKRaftProperties(t *testing.T) {
	old := map[string]string{
		"broker.id":         "3",
		"listeners":         "PLAINTEXT://localhost:9192",
		"zookeeper.connect": "localhost:2181",
	}
	_, _, err := Load(Sources{Properties: old})
	if err == nil {
		t.Fatal("accepted")
	}
	delete(old, "broker.id")
	for _, line := range strings.Split(err.Error(), "\n") {
		if key, value, ok := strings.Cut(line, "="); ok {
			old[key] = value
		}
	}
	s, _, err := Load(Sources{Properties: old})
	if err != nil || s.Broker.NodeID != 3 {
		t.Fatalf("%v: %v", old, err)
	}
}

// If the environment configures ZooKeeper mode, Load fails and suggests replacement variables. Applying them must give
// a valid KRaft configuration, even if advertised.listeners is set and listeners is not.
func TestErrorForZooKeeperEnvironmentSuggestsKRaftVariables(t *testing.T) {
	for _, prefix := range []string{"KAFKA_", "KAFKA_CFG_"} {
		old := []string{
			prefix + "BROKER_ID=3", prefix + "ZOOKEEPER_CONNECT=zookeeper:2181",
			prefix + "ADVERTISED_LISTENERS=INSIDE://broker:9093,OUTSIDE://localhost:9092",
			"KAFKA_INTER_BROKER_LISTENER_NAME=INSIDE",
			// Bitnami's image accepts variables with the prefixes KAFKA_ and KAFKA_CFG_ together.
			"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT",
		}
		_, _, err := Load(Sources{Environ: old})
		if err == nil || strings.Contains(err.Error(), "must be equal to or a subset") {
			t.Fatalf("got %v, want a ZooKeeper error without follow-up errors", err)
		}
		for _, line := range strings.Split(err.Error(), "\n") {
			if variable, _, ok := strings.Cut(line, "="); ok && strings.HasPrefix(variable, "KAFKA_") {
				at := slices.IndexFunc(old, func(entry string) bool { return strings.HasPrefix(entry, variable+"=") })
				if at < 0 {
					// Prepend the variable that the error message suggests, to check that the order of environment
					// variables does not matter.
					old = append([]string{line}, old...)
				} else {
					old[at] = line
				}
			}
		}
		s, _, err := Load(Sources{Environ: old})
		if err != nil || s.Broker.NodeID != 3 ||
			javaString(listenerNames(s.Broker.Listeners)) != javaString([]string{"INSIDE", "OUTSIDE", "CONTROLLER"}) {
			t.Fatalf("%v: %v", old, err)
		}
	}
}

func TestPastedPrivateKeyIsNotLoggedOrDescribed(t *testing.T) {
	const secret = "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg"
	s, warnings, err := Load(Sources{
		File:     "f",
		Hostname: host,
		ReadFile: files(map[string]string{"f": combined + "ssl.keystore.key=-----BEGIN\n" + secret + "\n"}),
	})
	output := fmt.Sprint(warnings, err, DescribeBroker(s, nil, nil))
	if strings.Contains(output, secret) || !strings.Contains(output, "(f:8) is not a setting") {
		t.Errorf("%v, %v", warnings, err)
	}
}

func TestEnvironmentVariablesLoadSecretsFromFiles(t *testing.T) {
	s, warnings, err := Load(Sources{
		ReadFile: files(map[string]string{"/etc/kafka/secrets/creds": "secret\n"}),
		Environ: []string{
			"KAFKA_SSL_KEYSTORE_FILENAME=node.jks", "KAFKA_SSL_KEYSTORE_CREDENTIALS=creds",
			"KAFKA_SSL_KEY_CREDENTIALS=hunter2",
			"KAFKA_SSL_TRUSTSTORE_LOCATION=/own.jks", "KAFKA_SSL_TRUSTSTORE_FILENAME=trust.jks",
			"KAFKA_SSL_TRUSTSTORE_CREDENTIALS=creds",
		},
	})
	output := fmt.Sprint(warnings)
	if err != nil || !strings.Contains(output, "KAFKA_SSL_KEY_CREDENTIALS") || strings.Contains(output, "hunter2") {
		t.Fatal(warnings, err)
	}
	for key, want := range map[string]string{
		"ssl.keystore.location":   "/etc/kafka/secrets/node.jks",
		"ssl.keystore.password":   "secret",
		"ssl.key.password":        "",
		"ssl.truststore.location": "/own.jks",
		"ssl.truststore.password": "secret",
	} {
		if got := s.explicit[key]; got != want {
			t.Errorf("%s=%s, want %s", key, got, want)
		}
	}
}

func TestCommaSeparatedSuperUsersCauseWarning(t *testing.T) {
	for users, want := range map[string]int{
		"User:a,User:b":         1,
		"User:a, User:b;User:c": 1,
		"User:CN=a,OU=b;User:c": 0,
	} {
		_, warnings, err := Load(Sources{Overrides: []string{"super.users=" + users, "authorizer.class.name="}})
		if err != nil || len(warnings) != want {
			t.Error(users, warnings, err)
		}
	}
}

func TestExternalRegistryDisablesRegistryListener(t *testing.T) {
	s, _, err := Load(Sources{Overrides: []string{"moldau.registry.url=http://localhost:8081"}})
	h := s.Broker.HTTP
	if err != nil || h.ServiceListeners["moldau.registry.listener"] != "" ||
		h.ServiceListeners["moldau.rest.listener"] == "" {
		t.Error(h.ServiceListeners["moldau.registry.listener"], h.ServiceListeners["moldau.rest.listener"], err)
	}
}

func TestMalformedOverrideErrorHidesValue(t *testing.T) {
	for _, override := range []string{"ssl.key.password:hush", "ssl.key.password hush==", "=hush"} {
		_, warnings, err := Load(Sources{Overrides: []string{override}})
		if output := fmt.Sprint(warnings, err); err == nil || strings.Contains(output, "hush") {
			t.Errorf("%s: %s", override, output)
		}
	}
}

func TestLoadRejectsProtectionsThatHaveNoEffect(t *testing.T) {
	for add, want := range map[string]string{
		"authorizer.class.nam=" + StandardAuthorizer:              "did you mean authorizer.class.name?",
		"ssl.client.auht=required":                                "did you mean ssl.client.auth?",
		"moldau.http.masked.field=a:value.b":                      "did you mean moldau.http.masked.fields?",
		"moldau.http.readonly=true":                               "did you mean moldau.http.read.only?",
		"listener.controller.ssl.client.auth=required":            "would protect nothing",
		"listener.name.CONTROLLER.ssl.client.auth=required":       "write the key in lower case",
		"listener.name.controler.ssl.client.auth=required":        "it does not name a listener",
		"listener.name.controller.ssl.client.auht=required":       "did you mean ssl.client.auth?",
		"listener.name.controller.plain.ssl.client.auth=required": "is not a known configuration",
		"super.users=User:a":                                      "no ACLs would be enforced",
		"listener.name.controler.ssl.client.auth=none":            "<nil>",
		"listener.name.controller.ssl.client.auth=required":       "<nil>",
	} {
		_, _, err := Load(Sources{File: "f", ReadFile: files(map[string]string{"f": combined + add}), Hostname: host})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", add, err, want)
		}
	}
}
