package sqltest

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/cockroachdb/datadriven"
)

// TestFiles has two commands. "file NAME" stores a file, and "test" runs its input as the file dir/t.sql.
func TestFiles(t *testing.T) {
	files := fstest.MapFS{}
	datadriven.RunTest(t, "testdata/files", func(t *testing.T, d *datadriven.TestData) string {
		if d.Cmd == "file" {
			files["dir/"+d.CmdArgs[0].Key] = &fstest.MapFile{Data: []byte(d.Input)}
			return ""
		}
		files["dir/t.sql"] = &fstest.MapFile{Data: []byte(d.Input)}
		tests, err := Load("dir/t.sql", files.ReadFile)
		if err != nil {
			return err.Error()
		}
		var out strings.Builder
		for _, test := range tests {
			if failure := test.Run(t.Context(), 3); failure != nil {
				fmt.Fprintf(&out, "FAIL %s: %v\n", test.Name, failure)
			} else {
				fmt.Fprintln(&out, "ok", test.Name)
			}
		}
		return out.String()
	})
}
