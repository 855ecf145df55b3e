package sqltest

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/sql/sandbox"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// execution holds the state of a running test.
type execution struct {
	box       *sandbox.Sandbox
	readFile  func(string) ([]byte, error)
	variables map[string]string
	// asserted holds the number of records of each stream or table that assertions have consumed.
	asserted map[string]int
	// scripts holds the paths of the RUN SCRIPT statements that are running.
	scripts []string
}

func (e *execution) run(s step) error {
	switch s.directive {
	case "":
		return e.runStatement(s)
	case advanceDirective:
		duration, err := time.ParseDuration(s.argument)
		if err != nil || duration <= 0 {
			return types.ErrInvalid.Errorf("%q is not a positive duration", s.argument).
				WithHint("write a duration such as 500ms, 90s or 1h30m")
		}
		return e.box.Advance(duration)
	case restartDirective:
		return e.box.Restart()
	case noMoreRowsDirective:
		return e.assertNoMoreRows(s.argument)
	}
	return types.ErrInvalid.Errorf("--@%s is not a directive that is valid here", s.directive).
		Suggest(s.directive, []string{
			testDirective, advanceDirective, restartDirective, noMoreRowsDirective,
			expectedErrorDirective, expectedMessageDirective,
		})
}

func (e *execution) runStatement(s step) error {
	piece, err := s.statement.Substitute(e.variables)
	if err != nil {
		return err
	}
	statement, err := piece.Parse()
	if err != nil {
		return err
	}
	switch statement := statement.(type) {
	case *syntax.AssertValues:
		return e.assertValues(statement)
	case *syntax.AssertSource:
		return e.assertSource(statement)
	case *syntax.RunScript:
		return e.runScript(filepath.Dir(s.file), statement.Path)
	case *syntax.Define:
		e.variables[strings.ToUpper(statement.Name)] = statement.Value
		return nil
	case *syntax.Undefine:
		delete(e.variables, strings.ToUpper(statement.Name))
		return nil
	case *syntax.DropSource:
		delete(e.asserted, statement.Name.Name)
	}
	return e.box.Execute(statement)
}

func (e *execution) runScript(dir, path string) error {
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	if slices.Contains(e.scripts, path) {
		return types.ErrInvalid.Errorf("the script %s runs itself", path)
	}
	steps, err := readSteps(path, e.readFile)
	if err != nil {
		return err
	}
	e.scripts = append(e.scripts, path)
	for _, s := range steps {
		if err := e.run(s); err != nil {
			return s.failure(err)
		}
	}
	e.scripts = e.scripts[:len(e.scripts)-1]
	return nil
}

// failure converts an error of the step. A Failure that already has a location keeps it.
func (s step) failure(err error) *Failure {
	f, ok := errors.AsType[*Failure](err)
	if !ok {
		cause := types.AsError(err)
		f = &Failure{Line: cause.Position.Line, Message: cause.Message}
		if cause.Hint != "" {
			f.Details = []string{"hint: " + cause.Hint}
		}
	}
	f.File, f.Line = cmp.Or(f.File, s.file), cmp.Or(f.Line, s.line)
	return f
}
