package cli_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

// TestLogCommandScripts runs the scripts in testdata/logfiles. Each script gets a directory named data, which is a copy
// of a log directory that Apache Kafka wrote. The scripts can use two extra commands:
//
//	flip FILE POSITION   flip the lowest bit of the byte at POSITION
//	cut FILE N           remove the last N bytes
func TestLogCommandScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata/logfiles", RequireUniqueNames: true, UpdateScripts: os.Getenv("UPDATE_SCRIPTS") != "",
		Setup: func(env *testscript.Env) error {
			env.Setenv("MOLDAU_TEST_UNMASKED", "1")
			return copyDir("../../broker/offline/testdata/kafka", filepath.Join(env.WorkDir, "data"))
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"moldau": runMoldau, "flip": edit("flip FILE POSITION", flip), "cut": edit("cut FILE N", cut),
		},
	})
}

// runMoldau runs the moldau command that TestMain has put into PATH, in a child process.
func runMoldau(ts *testscript.TestScript, mustFail bool, args []string) {
	if err := ts.Exec("moldau", args...); (err != nil) != mustFail {
		ts.Fatalf("moldau has ended with the error %v, and a failure was expected: %t", err, mustFail)
	}
}

func copyDir(from, to string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		if d.IsDir() {
			return os.MkdirAll(filepath.Join(to, rel), 0o755)
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, rel), data, 0o644)
	})
}

// edit returns a testscript command with the arguments FILE and N. The command replaces the file's content with
// change(content, N).
func edit(usage string, change func(data []byte, n int) []byte) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, neg bool, args []string) {
		if neg || len(args) != 2 {
			ts.Fatalf("usage: %s", usage)
		}
		path := ts.MkAbs(args[0])
		data, err := os.ReadFile(path)
		ts.Check(err)
		n, err := strconv.Atoi(args[1])
		ts.Check(err)
		ts.Check(os.WriteFile(path, change(data, n), 0o644))
	}
}

func flip(data []byte, at int) []byte {
	data[at] ^= 1
	return data
}

func cut(data []byte, n int) []byte { return data[:len(data)-n] }
