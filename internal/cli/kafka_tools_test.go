package cli_test

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/schema/converters/confluent/registrytest"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry"
	"moldau.dev/moldau/internal/service/servicetest"
	"moldau.dev/moldau/moldautest"
)

// exactly returns a regular expression for the given lines.
func exactly(lines ...string) string { return regexp.QuoteMeta(strings.Join(lines, "\n") + "\n") }

func TestPerformanceTests(t *testing.T) {
	t.Parallel()
	const (
		produce = "kafka-producer-perf-test --throughput -1 --topic "
		consume = "kafka-consumer-perf-test $B --topic t --date-format 'T' "
		read    = "kafka-console-consumer $B --from-beginning --property print.key=true --topic "
		rates   = ` records sent, [\d.]+ records/sec \([\d.]+ MB/sec\), [^\n]* ms 99\.9th\.\n`
		header  = `start\.time, end\.time, [^\n]*, fetch\.nMsg\.sec\n`
	)
	b := moldautest.Start(t, moldautest.WithTopic("t", 2), moldautest.WithTopic("txn", 1),
		moldautest.WithTopic("file", 1), moldautest.WithTopic("small", 1, "max.message.bytes=2000"))
	payloads := writeFile(t, ";a b;a b;")
	runSteps(t, b.Addr(), []scriptStep{
		{
			line: produce + "t --producer-props acks=1 bootstrap.servers=$ADDRESS buffer.memory=8589934592 " +
				"--num-records 1024 --record-size 1024 --warmup-records 24 --reporting-interval 9999999",
			stdout: `Warmup first 24 [^\n]*\n1024` + rates + `1000 steady state` + rates,
		},
		{line: consume + "--messages 1024 --threads 1", stdout: header + `T, T, 1\.0000, [\d.]+, 1024(, [\d.]+){5}\n`},
		{line: consume + "--num-records 1000 --group g --hide-header", stdout: `T, T, 0\.9766, [\d.]+, 1000, .*`},
		{
			line:   consume + "--num-records 24 --group g --print-metrics",
			stdout: header + `T, T, 0\.0234, .*records-consumed-total:\{client-id=perf-consumer-client\} +: 24\.000.*`,
		},
		{
			line:   "kafka-consumer-groups $B --describe --group g",
			stdout: `.*LAG[^\n]*(\ng +t +\d +\S+ +\d+ +0 [^\n]*)+\n`,
		},
		{
			line:   consume + "--num-records 1 --from-latest --timeout 50 --hide-header",
			stdout: `WARNING: .* timeout \(50 ms\) exceeded.*\nT, T, 0\.0000, 0\.0000, 0, .*`,
		},
		{
			line: produce + "txn $B --num-records 3 --payload-monotonic --transaction-duration-ms 1 " +
				"--key-distribution range --record-key-range 2 --print-metrics",
			stdout: `3` + rates + `\nMetric Name .*record-send-total:\{client-id=perf-producer-client\} +: 3\.000.*`,
		},
		{line: read + "txn --isolation-level read_committed --max-messages 3", stdout: "0\t0\n1\t1\n0\t2\n"},
		{
			line:   produce + "file $B --num-records 1 --payload-delimiter ; --payload-file " + payloads,
			stdout: `Reading payloads from: \S+\nNumber of records read: 2\n1` + rates,
		},
		{line: read + "file --max-messages 1", stdout: "null\ta b\n"},
		// Batches stay below batch.size, and failed records are not counted.
		{
			line:   produce + "small $B --num-records 99 --record-size 100 --command-property batch.size=1999",
			stdout: `99` + rates,
		},
		{line: produce + "small $B --num-records 2 --record-size 3000", stdout: `0` + rates, stderr: "2 of 2 records"},
		{line: produce + "small $B --num-records 1 --record-size 3000 --transactional-id x", code: 1, stderr: "abort"},
		// The last of 3 records at 20 records/s is due after 100 ms, which limits the rate to 30.
		{
			line:   produce + "t $B --num-records 3 --record-size 1 --throughput 20",
			stdout: `3 records sent, [12]?\d\.\d+ records/sec .*`,
		},
		{line: produce + "t --num-records 1 --record-size 1 --producer-props acks=1", code: 1, stderr: "bootstrap"},
		{line: produce + "t $B --num-records 1", code: 1, stderr: "--record-size --payload-file"},
		{line: produce + "t $B --num-records 0 --record-size 1", code: 1, stderr: "greater than zero"},
	})
}

func TestConsoleConsumerFormatsCommittedOffsets(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	b.Produce("t", "a")
	const consume = "kafka-console-consumer $B --topic __consumer_offsets --from-beginning --max-messages 1 " +
		"--formatter "
	runSteps(t, b.Addr(), []scriptStep{
		{line: "kafka-consumer-groups $B --group g --topic t --reset-offsets --to-latest --execute", stdout: ".*"},
		{
			line:   consume + "org.apache.kafka.tools.consumer.OffsetsMessageFormatter",
			stdout: `\{"key":\{"type":1,"data":\{"group":"g","topic":"t","partition":0\}\},.*"offset":1,.*\}`,
		},
		{
			line:   consume + "kafka.coordinator.group.GroupMetadataManager$OffsetsMessageFormatter",
			stdout: `\[g,t,0\]::OffsetAndMetadata\(offset=1, .*\)\n`,
		},
		{line: consume + "kafka.coordinator.group.GroupMetadataManager", code: 1, stderr: "single quotes"},
		{line: "kafka-run-class.sh kafka.tools.GetOffsetShell --broker-list $ADDRESS --topic t", stdout: "t:0:1\n"},
	})
}

func TestConsoleToolsWithSchemas(t *testing.T) {
	t.Parallel()
	node := servicetest.Start(t, service.Services{registry.Definition()}, 1)[0]
	tool := func(name, topic string, properties ...string) string {
		return "kafka-" + name + " $B --topic " + topic + " --property schema.registry.url=" + node.Registry +
			strings.Join(append([]string{""}, properties...), " --property ")
	}
	const (
		avroIn, avroOut = "avro-console-producer", "avro-console-consumer --from-beginning --max-messages "
		record          = `{"type":"record","name":"R","fields":[{"name":"n","type":["null","double"]}]}`
		kafkas          = "org.apache.kafka.common.serialization."
		latest          = "auto.register=false --property use.latest.version=true"
	)
	proto := writeFile(t, `syntax = "proto3"; package p; message A {} message B { message C { int32 a_b = 1; } }`)
	runSteps(t, node.Kafka, []scriptStep{
		// An invalid record registers nothing, so the schemas of the next step get the first IDs.
		{line: tool(avroIn, "a", `value.schema="int"`), stdin: "x\n", code: 1, stderr: "line 1: serialize the value"},
		{
			line:  tool(avroIn, "a", "value.schema="+record, `key.schema="string"`, "parse.key=true", "null.marker=~"),
			stdin: "\"k\"\t{\"n\":{\"double\":1}}\n~\t~\n",
		},
		{line: tool(avroIn, "a", latest), stdin: `{"n":null}`},
		{line: tool(avroIn, "a", "value.schema.id=2", "auto.register=false"), stdin: `{"n":2.5}`},
		{
			line: tool(avroOut+"4", "a", "print.key=true", "print.schema.ids=true", "schema.id.separator=@",
				"key.separator=|"),
			stdout: exactly(`"k"@1|{"n":{"double":1.0}}@2`, "null@null|null@null", `null@null|{"n":null}@2`,
				`null@null|{"n":{"double":2.5}}@2`),
		},
		{line: tool(avroIn, "a"), code: 1, stderr: "Must provide the value schema"},
		{line: tool(avroIn, "a", `value.schema="int"`), stdin: "1", code: 1, stderr: "register .* a-value: .*incompat"},
		{line: tool(avroIn, "a", `value.schema="int"`, "auto.register=false"), stdin: "1", code: 1, stderr: "look up"},
		{line: tool(avroIn, "a", `value.schema="int"`, latest), stdin: "1", code: 1, stderr: "not backward compatible"},
		{
			line: tool(avroIn, "a", "value.schema="+record, `value.rule.set={"domainRules":[{"type":"ENCRYPT"}]}`),
			code: 1, stderr: "data contract rules",
		},
		{
			line: tool(avroIn, "b", `value.schema=["null","R"]`, "parse.key=true",
				"key.serializer="+kafkas+"ShortSerializer",
				`value.refs=[{"name":"R","subject":"a-value","version":1}]`),
			stdin: "-2\t{\"R\":{\"n\":null}}\n3\tnull\n",
		},
		{
			line: tool(avroOut+"2", "b", "print.key=true", "null.literal=-",
				"key.deserializer="+kafkas+"ShortDeserializer"),
			stdout: exactly("-2\t{\"n\":null}", "3\t-"),
		},
		{line: tool(avroOut+"1", "b", "print.key=true"), code: 1, stderr: "magic byte\n.*--key-deserializer"},
		{
			line: tool("protobuf-console-producer", "p", "value.schema.file="+proto, "value.schema.full.name=p.B.C",
				"value.subject.name.strategy=io.confluent.kafka.serializers.subject.TopicRecordNameStrategy"),
			stdin: `{"a_b":7}`,
		},
		{line: tool(avroIn, "x", latest), stdin: "1", code: 1, stderr: "latest version of the subject x-value"},
		{
			line: tool("protobuf-console-producer", "p", latest, "value.schema.full.name=p.B.C",
				"value.subject.name.strategy=io.confluent.kafka.serializers.subject.TopicRecordNameStrategy"),
			stdin: `{}`,
		},
		{
			line:   tool("protobuf-console-consumer --from-beginning --max-messages 2", "p"),
			stdout: exactly(`{"aB":7}`, `{"aB":0}`),
		},
		{
			line: tool("console-consumer --from-beginning --max-messages 1 --formatter "+
				"io.confluent.kafka.formatter.protobuf.ProtobufMessageFormatter", "p", "preserve.json.field.name=true"),
			stdout: exactly(`{"a_b":7}`),
		},
		{line: tool(avroOut+"1", "p"), code: 1, stderr: "use kafka-protobuf-console-consumer"},
		{
			line:  tool("json-schema-console-producer", "j", `value.schema={"type":"object"}`),
			stdin: "{\"a\": 1.50}\n2\n", code: 1, stderr: "line 2: .*does not match",
		},
		{
			line: tool("console-producer --line-reader io.confluent.kafka.formatter.json.JsonSchemaMessageReader", "j",
				latest, "json.fail.invalid.schema=false"),
			stdin: "3\n",
		},
		{
			line:   tool("json-schema-console-consumer --from-beginning --max-messages 2", "j"),
			stdout: exactly(`{"a":1.50}`), code: 1, stderr: "offset 1 of j-0",
		},
		{
			line:   "kafka-console-consumer $B --topic a --from-beginning --max-messages 1",
			stdout: `\x00{4}\x02\x02.*`,
		},
	})
}

func TestConsoleToolsAuthenticateToTheRegistry(t *testing.T) {
	t.Parallel()
	schemas := new(registrytest.Registry)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "alice" || password != "se:cret" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		schemas.ServeHTTP(w, r)
	}))
	defer server.Close()
	produce := `kafka-avro-console-producer $B --topic t --sync --property value.schema="int" ` +
		"--property max.retries=0 --property schema.registry.url=http://127.0.0.1:1"
	runSteps(t, moldautest.Start(t, moldautest.WithTopic("t", 1)).Addr(), []scriptStep{
		{line: produce, stdin: "1", code: 1, stderr: "hint: name the registry"},
		{line: produce + "," + server.URL, stdin: "1", code: 1, stderr: "hint: .*basic.auth.user.info"},
		{
			line: produce + "," + server.URL + " --property basic.auth.credentials.source=USER_INFO " +
				"--property schema.registry.basic.auth.user.info=alice:se:cret",
			stdin: "1",
		},
	})
}

func TestConsoleToolsUseRegistryOverHTTPS(t *testing.T) {
	t.Parallel()
	ca := servicetest.NewCA(t)
	node := servicetest.Start(t, service.Services{registry.Definition()}, 1, ca.MutualTLS()...)[0]
	stores := ca.Stores("admin")
	trust := "ssl.truststore.location=" + writeFile(t, stores["ssl.truststore.certificates"])
	key := "ssl.keystore.location=" + writeFile(t, stores["ssl.keystore.key"])
	common := " $B --topic t --command-config " + writeFile(t, "security.protocol=SSL\n"+trust+"\n"+key) +
		" --property schema.registry.url=" + node.Registry + " --property schema.registry." + trust
	produce := "kafka-avro-console-producer" + common + ` --property value.schema="int"`
	login := " --property schema.registry." + key
	runSteps(t, node.Kafka, []scriptStep{
		{line: produce, stdin: "7\n", code: 1, stderr: "hint: .*ssl.keystore.location"},
		{line: produce + login, stdin: "7\n"},
		{line: "kafka-avro-console-consumer --from-beginning --max-messages 1" + common + login, stdout: "7\n"},
	})
}
