package sql

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/sql/sqltest"
)

// maxTestPartitions limits --partitions. Each partition costs one task for each step of each query.
const maxTestPartitions = 1000

// testCommand holds the flags of "moldau sql test".
type testCommand struct {
	env        *cmdline.Env
	out        *cmdline.Output
	pattern    string
	partitions int32
}

// testResult is an element of the output of -o json.
type testResult struct {
	File    string           `json:"file"`
	Name    string           `json:"name"`
	Passed  bool             `json:"passed"`
	Failure *sqltest.Failure `json:"failure,omitempty"`
}

func newTestCommand(env *cmdline.Env) *cobra.Command {
	c := &testCommand{env: env}
	cmd := &cobra.Command{
		Use:   "test PATH...",
		Short: "Run SQL test files without a broker",
		Long: `Run the tests in the given files, and in all .sql files below the given
directories. A test starts at a line "--@test: NAME", writes rows with INSERT,
and checks the results with ASSERT VALUES. Each test runs in memory and in
virtual time. The exit status is 1 if a test fails.`,
		Example: `  moldau sql test ./sql                  # run all tests in a directory
  moldau sql test ./sql --run refund     # run the tests with refund in the name`,
		Args: cmdline.Args(1, cmdline.Many),
		RunE: func(cmd *cobra.Command, paths []string) error { return c.run(cmd.Context(), paths) },
	}
	c.out = cmdline.NewOutput(env, cmd)
	cmd.Flags().StringVar(&c.pattern, "run", "", "run only the tests whose name contains this `regexp`")
	cmd.Flags().Int32Var(&c.partitions, "partitions", 1, "partition `count` of topics without PARTITIONS")
	return cmd
}

func (c *testCommand) run(ctx context.Context, paths []string) error {
	if c.partitions < 1 || c.partitions > maxTestPartitions {
		return cmdline.Usagef("--partitions must be from 1 to %d", maxTestPartitions)
	}
	tests, err := c.load(paths)
	if err != nil {
		return err
	}
	var results []testResult
	failed := 0
	for _, test := range tests {
		failure := test.Run(ctx, c.partitions)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		results = append(results, testResult{test.File, test.Name, failure == nil, failure})
		if failure != nil {
			failed++
		}
	}
	err = c.out.Write(results, func() error {
		return c.env.Printf("%s\n%d passed, %d failed\n", c.format(results), len(results)-failed, failed)
	})
	if err == nil && failed > 0 {
		return cmdline.ErrReported
	}
	return err
}

func (c *testCommand) load(paths []string) (tests []*sqltest.Test, _ error) {
	pattern, err := regexp.Compile(c.pattern)
	if err != nil {
		return nil, cmdline.Usagef("--run: %v", err)
	}
	for _, root := range paths {
		err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || path != root && filepath.Ext(path) != ".sql" {
				return err
			}
			loaded, err := sqltest.Load(path, os.ReadFile)
			tests = append(tests, loaded...)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	if len(tests) == 0 {
		return nil, cmdline.WithHint(fmt.Errorf("no tests in %s", strings.Join(paths, ", ")),
			"start each test in a .sql file with a line such as --@test: large orders are reported")
	}
	tests = slices.DeleteFunc(tests, func(t *sqltest.Test) bool { return !pattern.MatchString(t.Name) })
	if len(tests) == 0 {
		return nil, fmt.Errorf("no test has a name that matches --run %s", c.pattern)
	}
	return tests, nil
}

func (c *testCommand) format(results []testResult) string {
	var text strings.Builder
	for _, r := range results {
		if r.Passed {
			fmt.Fprintf(&text, "%s    %s: %s\n", c.env.Good("ok"), r.File, r.Name)
			continue
		}
		fmt.Fprintf(&text, "%s  %s: %s\n", c.env.Bad("FAIL"), r.File, r.Name)
		for line := range strings.SplitSeq(r.Failure.Error(), "\n") {
			fmt.Fprintf(&text, "      %s\n", cmdline.Printable(line))
		}
	}
	return text.String()
}
