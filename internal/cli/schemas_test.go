package cli_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/admin"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/records"
	"moldau.dev/moldau/internal/cli/schemas"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry"
	"moldau.dev/moldau/internal/service/servicetest"
)

func TestProduceAndConsumeUseRegistrySchemas(t *testing.T) {
	t.Parallel()
	node := servicetest.Start(t, service.Services{registry.Definition()}, 1, "group.share.assignment.interval.ms=0",
		"share.coordinator.state.topic.num.partitions=1")[0]
	for _, step := range []struct{ line, in, want string }{
		{"topics create t -c confluent.value.schema.validation=true", "", "created"},
		{"produce t x", "", "failed.*its value has no schema id.*INVALID_RECORD"},
		{"produce t {} --value-as schema", "", "failed.*t-value"},
		{
			"schemas register t-value -", `{"type":"record","name":"R","fields":[{"name":"n","type":["null","long"]}]}`,
			"ID 1",
		},
		{"schemas register t-key -", `"string"`, "ID 2"},
		{`produce t -k "a" {"n":9007199254740993} --key-as schema --value-as schema`, "", "offset 0"},
		{
			`produce t --input json ` +
				`{"keyBase64":"Yg==","value":"{\"n\":2}","headers":[{"key":"h","valueBase64":null}]} --value-as ` +
				`schema:1`, "", "offset 1",
		},
		{`produce t {"n":"x"} --value-as schema`, "", "failed: record 1: value: the data does not match schema 1"},
		{
			"produce t -i json",
			`{"valueBase64":"AgY=","headers":[{"key":"__value_schema_id","valueBase64":"AAAAAAE="}]} {"value":null}`,
			"2 records",
		},
		{
			"consume t --to end -K = --key-as schema --value-as schema", "",
			`(?m)^"a"={"n":9007199254740993}\nb={"n":2}\nnull={"n":3}\nnull=null\n`,
		},
		{"consume t --to end --value-as schema --filter value.n==3 -o jsonl", "", `"value":{"n":3}}\n1 record`},
		{"consume t --from 1 -n 1", "", `(?m)^\x00{4}\x01\x02\x04\n`},
		{
			`find t "a" --no-cache --key-as schema --value-as schema`, "",
			`(?m)^t-0@0 .* key="a" {"n":9007199254740993}\n$`,
		},
		{
			"consume t --to end --value-as schema --registry " + node.Registry + "/nowhere", "",
			"failed: t-0@0: value: .*schema 1",
		},
		{"share reset q -t t --to-earliest -y", "", "moved"},
		{
			"share consume q t -n 1 --value-as schema --registry " + node.Registry + "/nowhere", "",
			"failed: t-0@0: value: .*schema 1",
		},
		{"share consume q t -n 1 --value-as schema -o full", "", `delivery=2 .* {"n":9007199254740993}\n`},
	} {
		if out := runCommand(t, node, step.line, step.in); !regexp.MustCompile(step.want).MatchString(out) {
			t.Errorf("%s:\n%s\nwant %s", step.line, out, step.want)
		}
	}
}

// runCommand runs a command line against a node, and returns all its output, followed by its error if it fails.
func runCommand(t *testing.T, node *servicetest.Node, line, input string) string {
	var out strings.Builder
	env := cmdline.NewEnv(strings.NewReader(input), &out, &out)
	env.Getenv = func(name string) string {
		return map[string]string{cmdline.BrokersVariable: node.Kafka, "MOLDAU_REGISTRY": node.Registry}[name]
	}
	root := &cobra.Command{SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(append(append(admin.New(env), records.New(env)...), schemas.New(env))...)
	share, _, _ := root.Find([]string{"share"})
	share.AddCommand(records.NewShareConsume(env))
	root.SetArgs(strings.Fields(line))
	if err := root.ExecuteContext(t.Context()); err != nil {
		fmt.Fprint(&out, "failed: ", err)
	}
	return out.String()
}
