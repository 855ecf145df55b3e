package cli_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/schemas"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry"
	"moldau.dev/moldau/internal/service/servicetest"
)

func TestCommandsRegisterCheckConfigureAndDeleteSubject(t *testing.T) {
	node := servicetest.Start(t, service.Services{registry.Definition()}, 1)[0]
	for _, step := range []struct{ line, in, want string }{
		{"register money -", `{"type":"fixed","name":"Money","size":8}`, "version 1 of money and has the ID 1"},
		{
			"register a/b - --reference Money=money --metadata owner=me", `["Money"]`,
			"version 1 of a/b and has the ID 2",
		},
		{"show --id 2 --format resolved", "", `"size": 8`},
		{"show a/b -o json", "", `"owner": "me"`},
		{"check a/b -", `"int"`, `(?s)Not compatible.*version 1's Money.*failed`},
		{"config a/b --compatibility none", "", `compatibilityLevel\W+NONE`},
		{"register a/b - --type protobuf", "message M {}", "version 2"},
		{"list", "", `a/b +2 +3 +PROTOBUF +live\nmoney`},
		{"delete a/b --version 1", "", "Deleted version 1 of a/b"},
		{"versions a/b", "", `1 +2 +AVRO +deleted\na/b +2`},
		{"delete a/b --version 1 --permanent", "", "failed"},
		{"delete a/b --version 1 --permanent -y", "", "Deleted version 1 of a/b permanently"},
		{"delete a/b", "", "Deleted a/b"},
		{"list a --deleted", "", `a/b +2 +3 +PROTOBUF +deleted`},
		{"register n - --normalize", `{"type":"enum","name":"E","symbols":["A"],"b":1,"a":2}`, "version 1 of n"},
		{"show n --version 1", "", `"a": 2,\s+"b": 1`},
		{"config n --policy lenient --group major --alias money", "", `(?is)alias\W+money.*major.*lenient`},
		{"config --mode readonly", "", `mode\W+READONLY`},
		{"delete money", "", "failed.*read-only"},
	} {
		var out strings.Builder
		cmd := schemas.New(cmdline.NewEnv(strings.NewReader(step.in), &out, &out))
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		cmd.SetArgs(append(strings.Fields(step.line), "--registry", node.Registry))
		if err := cmd.ExecuteContext(t.Context()); err != nil {
			fmt.Fprint(&out, "failed: ", err)
		}
		if !regexp.MustCompile(step.want).MatchString(out.String()) {
			t.Errorf("%s:\n%s\nwant %s", step.line, &out, step.want)
		}
	}
}
