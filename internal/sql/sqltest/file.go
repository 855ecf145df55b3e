// Package sqltest runs SQL test files in a sandbox. docs/guides/sql-testing.md describes the files.
//
// In ksqlDB: SqlTestExecutor, AssertExecutor.
package sqltest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/sandbox"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// These are the names of the directives, which are comments of the form "--@name: argument".
const (
	testDirective            = "test"
	advanceDirective         = "advance"
	restartDirective         = "restart"
	noMoreRowsDirective      = "no.more.rows"
	expectedErrorDirective   = "expected.error"
	expectedMessageDirective = "expected.message"
)

// Test is one test of a file.
type Test struct {
	Name, File string
	Line       int

	steps    []step
	readFile func(string) ([]byte, error)
	// expectsError is true if the last step must fail with an error that contains expectedMessage.
	expectsError    bool
	expectedMessage string
	// expectsException is true if the test names a Java exception, so that its message is one of ksqlDB.
	expectsException bool
}

// step is a statement or a directive.
type step struct {
	file string
	line int
	// statement is set if directive is empty.
	statement           syntax.Piece
	directive, argument string
}

// Failure describes why a test has failed.
type Failure struct {
	File    string `json:"file"`
	Line    int    `json:"line"`
	Message string `json:"message"`
	// Details holds further lines: the rows that differ, a hint, and the records that queries have skipped.
	Details []string `json:"details,omitempty"`
}

// Error returns the location and the message, followed by one indented line for each detail.
func (f *Failure) Error() string {
	return strings.Join(slices.Concat([]string{fmt.Sprintf("%s:%d: %s", f.File, f.Line, f.Message)}, f.Details), "\n  ")
}

// Load returns the tests of a file. The steps before the first test are a part of every test. readFile also reads the
// files of RUN SCRIPT.
func Load(path string, readFile func(string) ([]byte, error)) (tests []*Test, _ error) {
	steps, err := readSteps(path, readFile)
	if err != nil {
		return nil, err
	}
	setup := new(Test)
	current := setup
	for _, s := range steps {
		switch s.directive {
		case testDirective:
			current = &Test{Name: s.argument, File: path, Line: s.line, steps: slices.Clip(setup.steps)}
			current.readFile, tests = readFile, append(tests, current)
		case expectedErrorDirective:
			current.expectsError, current.expectsException = true, strings.Contains(s.argument, ".")
		case expectedMessageDirective:
			current.expectsError, current.expectedMessage = true, s.argument
		default:
			current.steps = append(current.steps, s)
		}
	}
	if i := slices.IndexFunc(steps, step.belongsToTest); i >= 0 && len(tests) == 0 {
		return nil, steps[i].failure(types.ErrInvalid.Errorf("the file has no test").
			WithHint("start each test with a line such as --@test: large orders are reported"))
	}
	return tests, nil
}

func readSteps(path string, readFile func(string) ([]byte, error)) (steps []step, _ error) {
	text, err := readFile(path)
	if err != nil {
		return nil, err
	}
	// Split omits the comments after the last statement, so add a statement.
	const sentinel = "END"
	for _, piece := range syntax.Split(string(text) + "\n;" + sentinel) {
		for _, comment := range piece.Comments {
			if directive, ok := strings.CutPrefix(comment.Text, "--@"); ok {
				name, argument, _ := strings.Cut(directive, ":")
				steps = append(steps, step{
					file: path, line: comment.Line,
					directive: strings.ToLower(strings.TrimSpace(name)), argument: strings.TrimSpace(argument),
				})
			}
		}
		if piece.Text != sentinel {
			steps = append(steps, step{file: path, line: piece.Line, statement: piece})
		}
	}
	return steps, nil
}

func (s step) belongsToTest() bool {
	statement, _ := s.statement.Parse() // A syntax error is reported when the statement runs.
	switch statement.(type) {
	case *syntax.AssertValues, *syntax.AssertSource:
		return true
	}
	return s.directive != ""
}

// Run runs the test in a new sandbox, and returns its first failure or nil. partitions is the partition count of the
// topics that the test declares without PARTITIONS.
//
// Differs from ksqlDB: If a test file expects an error, the test's last statement must be the one that fails, so that
// a mistake in the setup cannot make the test pass. If the test names a Java exception, neither the class nor the
// expected message is compared, because Moldau has other error messages than ksqlDB.
func (t *Test) Run(ctx context.Context, partitions int32) *Failure {
	config := sandbox.Config{
		Partitions: partitions, AlignsTime: true, Settings: map[string]string{api.OffsetResetProperty: "latest"},
	}
	e := &execution{
		box:      sandbox.New(ctx, config),
		readFile: t.readFile, variables: map[string]string{}, asserted: map[string]int{},
	}
	for i, s := range t.steps {
		err := e.run(s)
		if err == nil {
			continue
		}
		failure := s.failure(err)
		if t.expectsError && i == len(t.steps)-1 {
			if t.expectsException || strings.Contains(failure.Message, t.expectedMessage) {
				return nil
			}
			failure.Details = append(failure.Details, "expected a message with: "+t.expectedMessage)
		}
		const maxNotes = 5
		for _, problem := range e.box.Problems[:min(maxNotes, len(e.box.Problems))] {
			failure.Details = append(failure.Details, "note: "+problem.Error())
		}
		return failure
	}
	if t.expectsError {
		return &Failure{File: t.File, Line: t.Line, Message: "the test expects an error, but all statements succeeded"}
	}
	return nil
}
