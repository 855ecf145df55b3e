package engine

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/task"
)

// statementTimeout limits a statement that is neither a query nor an assertion.
const statementTimeout = time.Minute

// call is the execution of one statement. One goroutine uses it.
type call struct {
	access
	engine *Engine
	// ctx ends with the statement. The cause that is passed to cancel becomes the statement's error.
	ctx    context.Context
	cancel context.CancelCauseFunc

	request  api.Request
	settings settings
	// text is the statement after the substitution of variables.
	text string
	out  api.Output
	slot *slot
	// planMemory covers the syntax tree and the plan of a long statement.
	planMemory *budget
	// ownCluster and releaseCluster are set by the first call of userCluster.
	ownCluster     *cluster
	releaseCluster func()
	// parameterTypes is set when a query is planned.
	parameterTypes []*types.Type
}

// Execute implements api.Engine.
func (e *Engine) Execute(ctx context.Context, request api.Request, out api.Output) (result *api.Result, err error) {
	err = e.withCall(ctx, request, func(c *call) error {
		statement, err := c.parse()
		if err == nil {
			c.out = out
			result, err = c.execute(statement)
		}
		if result != nil {
			result.Command = commandOf(statement)
		}
		return err
	})
	e.metrics.countStatement(err)
	if err != nil {
		return nil, err
	}
	return result, nil
}

// Prepare implements api.Engine. The result has no columns for a statement that returns only a message.
func (e *Engine) Prepare(ctx context.Context, request api.Request) (header *api.Header, err error) {
	err = e.withCall(ctx, request, func(c *call) error {
		statement, err := c.parse()
		if err == nil {
			header, err = c.prepare(statement)
		}
		if err == nil {
			header.Parameters = c.parameterTypes
		}
		return err
	})
	return header, err
}

func (e *Engine) withCall(ctx context.Context, request api.Request, run func(*call) error) (err error) {
	defer e.recoverPanic(&err)
	c := &call{access: e.accessOf(request.User), engine: e, request: request}
	if c.slot, err = e.transients.admit(request.User.Principal); err != nil {
		return err
	}
	defer c.slot.release()
	defer func() {
		if c.releaseCluster != nil {
			c.releaseCluster()
		}
	}()
	if err := checkSessionSize(api.Session{Properties: request.Properties, Variables: request.Variables}); err != nil {
		return err
	}
	if c.settings, err = parseSettings(e.config.Properties, request.Properties); err != nil {
		return err
	}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	defer c.cancel(nil)
	c.planMemory = c.newBudget()
	defer c.planMemory.close()
	defer context.AfterFunc(e.lifetime, func() { c.cancel(errStopping()) })()
	if err = run(c); err != nil {
		err = cmp.Or(context.Cause(c.ctx), classify(err))
	}
	if errors.Is(err, errQueryEnded) {
		return nil
	}
	return err
}

// classify adds a class to an error of the cluster. It returns other errors unchanged.
func classify(err error) error {
	_, isKafkaError := errors.AsType[*kerr.Error](err)
	classified := types.AsError(err)
	switch {
	case classified.Class != types.ErrInternal:
		return err
	case errors.Is(err, fetch.ErrNoTopic):
		classified.Class = types.ErrNotFound
	case fetch.IsLoss(err):
		return types.ErrUnavailable.Errorf("%v", err).WithHint("run the statement again")
	case kerr.IsRetriable(err), errors.Is(err, context.DeadlineExceeded), errors.Is(err, task.ErrUnavailable):
		classified.Class = types.ErrUnavailable
	case isKafkaError:
		classified.Class = types.ErrInvalid
	default:
		return err
	}
	classified.Hint, _ = client.Hint(err)
	return classified
}

func (c *call) parse() (statement syntax.Statement, err error) {
	if c.text, err = syntax.Substitute(c.request.Statement, c.request.Variables); err != nil {
		return nil, err
	}
	if err := c.planMemory.reserve(parserMemory(c.text)); err != nil {
		return nil, err
	}
	if statement, err = c.engine.parser.Parse(c.text); err != nil {
		return nil, err
	}
	c.text = strings.TrimSpace(c.text)
	if c.request.IsReadOnly && !isReadOnly(statement) {
		return nil, types.ErrReadOnly.Errorf("this connection is read-only").
			WithHint("run the statement with 'moldau sql' or through the REST API")
	}
	return statement, nil
}

// parserMemory estimates the bytes for parsing a statement. A short one is free, so that TERMINATE always works.
func parserMemory(text string) (size int64) {
	const shortStatement, perToken, perByte = 2 << 10, 1 << 10, 8
	if len(text) <= shortStatement {
		return 0
	}
	for range syntax.Tokens(text) {
		size += perToken
	}
	return min(size, syntax.MaxTokens*perToken) + int64(len(text))*perByte
}

func isReadOnly(statement syntax.Statement) bool {
	switch statement.(type) {
	case *syntax.Select, *syntax.PrintTopic, *syntax.Show, *syntax.Describe, *syntax.Explain, *syntax.Set,
		*syntax.Unset, *syntax.Define, *syntax.Undefine, *syntax.AssertTopic, *syntax.AssertSchema:
		return true
	}
	return false
}

func (c *call) execute(statement syntax.Statement) (*api.Result, error) {
	switch s := statement.(type) {
	case *syntax.Select:
		if s.Emit == syntax.EmitNone {
			return nil, c.runPull(s)
		}
		return nil, c.runPush(s)
	case *syntax.PrintTopic:
		return nil, c.print(s)
	case *syntax.AssertTopic:
		return c.assertTopic(s)
	case *syntax.AssertSchema:
		return c.assertSchema(s)
	}
	defer c.startTimeout().Stop()
	switch s := statement.(type) {
	case *syntax.Show:
		return c.show(s)
	case *syntax.Describe:
		return c.describe(s)
	case *syntax.Explain:
		return c.explain(s)
	case *syntax.InsertValues:
		return c.insertValues(s)
	case *syntax.ControlQuery:
		return c.control(s)
	case *syntax.AlterQueryOwner:
		return c.takeOver(s)
	case *syntax.CreateConnector:
		return c.createConnector(s)
	case *syntax.DropConnector:
		return c.dropConnector(s)
	case *syntax.Set, *syntax.Unset, *syntax.Define, *syntax.Undefine:
		return c.changeSession(s)
	case *syntax.RunScript:
		return nil, syntax.Errorf(s, "the server does not read script files").WithHint("use 'moldau sql -f FILE'")
	case *syntax.AlterSystem:
		return nil, syntax.Errorf(s, "ALTER SYSTEM is not supported").WithHint("use SET in each session")
	case *syntax.AssertValues, *syntax.AssertSource:
		return nil, syntax.Errorf(s, "this assertion works only in a test file").WithHint("use 'moldau sql test DIR'")
	}
	return c.define(statement)
}

func (c *call) startTimeout() *time.Timer {
	return time.AfterFunc(statementTimeout, func() {
		c.cancel(types.ErrUnavailable.Errorf("the statement has timed out after %s", human.Duration(statementTimeout)).
			WithHint("it may have taken effect; check the health of the cluster before you repeat it"))
	})
}

func (c *call) prepare(statement syntax.Statement) (*api.Header, error) {
	header := &api.Header{}
	switch s := statement.(type) {
	case *syntax.Select:
		if s.Emit == syntax.EmitNone {
			q, err := c.planPull(s)
			if err != nil {
				return nil, err
			}
			return new(q.header()), nil
		}
		q, err := c.planPush(s)
		if err != nil {
			return nil, err
		}
		return &q.header, nil
	case *syntax.PrintTopic:
		return new(printHeader()), nil
	case *syntax.Show, *syntax.Describe, *syntax.Explain:
		result, err := c.execute(s)
		if err != nil || result.Table == nil {
			return header, err
		}
		for _, name := range result.Table.Columns {
			header.Columns = append(header.Columns, catalog.Column{Name: name, Type: types.String})
		}
	}
	return header, nil
}

// sync returns the definitions with the effects of all statements that have returned on any node.
func (c *call) sync() (*definitions.State, error) { return c.engine.definitions.Sync(c.ctx) }

func (c *call) warn(warnings ...string) error {
	for _, warning := range warnings {
		if err := c.out.Warning(warning); err != nil {
			return err
		}
	}
	return nil
}

// whileGranted calls run, and cancels the statement if the grant is revoked in the meantime.
func (c *call) whileGranted(g *grant, run func() error) error {
	ctx, stop := context.WithCancel(c.ctx)
	watched := make(chan struct{})
	// Most queries end before the first check, and so need no goroutine.
	firstCheck := time.AfterFunc(recheckInterval, func() {
		defer close(watched)
		err := g.check(ctx)
		if err == nil {
			err = g.awaitRevocation(ctx)
		}
		if ctx.Err() == nil {
			c.cancel(err)
		}
	})
	defer func() {
		stop()
		if !firstCheck.Stop() {
			<-watched
		}
	}()
	return run()
}
