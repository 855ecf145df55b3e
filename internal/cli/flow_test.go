package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/cli"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/connect"
	"moldau.dev/moldau/internal/service/console"
	"moldau.dev/moldau/internal/service/servicetest"
	sqlservice "moldau.dev/moldau/internal/service/sql"
)

func TestCommandsNameReadersAndWritersOfPipeline(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	input := filepath.Join(dir, "input")
	must.OK(t, os.WriteFile(input, []byte("tea\n"), 0o600))
	services := service.Services{connect.Definition(filePlugins), console.Definition(), sqlservice.Definition()}
	node := servicetest.Start(t, services, 1, "moldau.connect.listener=", "moldau.connect.allowed.paths="+dir,
		"moldau.sql.state.dir="+t.TempDir(), "moldau.sql.nice=0", "offsets.topic.num.partitions=1",
		"transaction.state.log.num.partitions=1")[0]
	// try runs a command in which @connect and @sql stand for the flags with the addresses of the services.
	try := func(line, in, want string) error {
		line = strings.NewReplacer("@connect", "--connect "+node.Console+"/connect",
			"@sql", "--server "+node.Console+"/sql").Replace(line)
		var out strings.Builder
		args := append(strings.Fields(line), "-b", node.Kafka)
		code := cli.Execute(t.Context(), cmdline.NewEnv(strings.NewReader(in), &out, &out), args)
		if got := fmt.Sprintf("%sexit %d", &out, code); !regexp.MustCompile(want).MatchString(got) {
			return fmt.Errorf("%s has the output\n%s\nwant %s", line, got, want)
		}
		return nil
	}
	run := func(line, in, want string) {
		t.Helper()
		must.OK(t, try(line, in, want))
	}
	await := func(line, want string) {
		t.Helper()
		must.Eventually(t, line, func() error { return try(line, "", want) })
	}

	run("topics create lines", "", "exit 0")
	run("flow @connect @sql", "", `^FROM.*\nexit 0`)
	run("topics list -q --internal", "", `^lines\nexit 0`)

	run("sql @sql", "CREATE STREAM a (s STRING) WITH (KAFKA_TOPIC='lines', VALUE_FORMAT='KAFKA');"+
		"SET 'auto.offset.reset'='earliest';"+
		"CREATE STREAM b WITH (KAFKA_TOPIC='copy', DEAD_LETTER_TOPIC='bad') AS SELECT * FROM a;", "exit 0")
	run("connectors create - -c name=in @connect", "connector.class=FileStreamSource\ntopic=lines\nfile="+input,
		"exit 0")
	run("connectors create - -c name=out @connect", "connector.class=FileStreamSink\ntopics=copy\n"+
		"value.converter=org.apache.kafka.connect.storage.StringConverter\nfile="+input+".out", "exit 0")
	await("topics describe copy @connect @sql",
		`USED BY.*\nquery CSAS_B_\d+ +writer +\S+/s .*\nconnector out +reader .*\n+exit 0`)
	await("flow @connect @sql", `^FROM.*\n((connector in +topic lines +\S+/s|topic lines +query CSAS_B_\d+|`+
		`query CSAS_B_\d+ +topic (copy|bad .* dead letters)|topic copy +connector out).*\n){5}exit 0`)
	run("topics describe lines -o json @connect @sql", "",
		`(?s)"writers".*"id": "connector:in".*"readers".*"id": "query:CSAS_B_\d+".*"unknown": \[\]`)
	run("topics delete lines @connect @sql", "", `^Topic lines is in use:\n  query CSAS_B_\d+ reads it\n`+
		`  connector in writes to it\n  further downstream: topic copy, connector out\n.*Delete topic lines`)
	run("apply -f - --prune topics,connectors --dry-run @connect @sql",
		"topics: [{name: lines}, {name: bad}]\nconnectors: []",
		`Topic copy is in use:\n  query CSAS_B_\d+ writes to it\n- `)
	run("apply -f - --prune topics,sql --dry-run @connect @sql", "topics: [{name: lines}, {name: bad}]\nsql: []",
		`Topic copy is in use:\n  connector out reads it\n- `)
	run("flow @connect --server "+node.Console+"/none", "", `(?s)query CSAS_B_\d+.*Unknown SQL queries: .*exit 4`)
}
