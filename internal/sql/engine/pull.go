package engine

import (
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/batch"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/pgcatalog"
	"moldau.dev/moldau/internal/sql/planner"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// pullQuery is a planned query that ends.
type pullQuery struct {
	call    *call
	state   *definitions.State
	planner *planner.Planner
	plan    *batch.Plan
	granted *grant
	budget  *budget
	sources []string
	// needsSync is true if the query reads more than the state of persistent queries.
	needsSync bool
	// readsStream is true if a source is a stream. As in ksqlDB, the result then has no key.
	readsStream bool
}

// planPull plans a query that ends. A query that looks up state uses the definitions that this node already has, which
// saves the round trips of a read. They are read only if they lack something that the query needs.
func (c *call) planPull(s *syntax.Select) (*pullQuery, error) {
	cached, _ := c.engine.definitions.Current()
	q, planErr := c.planPullIn(cached, s)
	if planErr == nil && !q.needsSync && s.Where != nil && len(q.sources) == 1 && c.engine.definitions.IsFollowing() {
		return q, nil
	}
	switch state, err := c.sync(); {
	case err != nil:
		return nil, err
	case state != cached:
		return c.planPullIn(state, s)
	}
	return q, planErr
}

func (c *call) planPullIn(state *definitions.State, s *syntax.Select) (*pullQuery, error) {
	q, err := c.newPullQuery(state)
	if err != nil {
		return nil, err
	}
	if q.plan, err = batch.New(s, q.batchConfig()); err == nil {
		c.parameterTypes = q.plan.Parameters()
	}
	return q, err
}

func (c *call) newPullQuery(state *definitions.State) (q *pullQuery, err error) {
	q = &pullQuery{call: c, state: state, planner: c.planner(state), budget: c.newBudget()}
	q.granted, err = c.grant(c.ctx, nil, nil)
	return q, err
}

func (q *pullQuery) batchConfig() batch.Config {
	return batch.Config{
		Resolve: q.resolve, Extension: pgcatalog.New(q.call.user.Principal, q.listSources), Now: time.Now(),
		Parameters: q.call.request.Parameters, IsPostgreSQL: q.call.request.IsPostgreSQL,
		Settings: q.call.settings.values,
		TimeZone: q.call.request.TimeZone,
		Type: func(name string) *types.Type {
			t, _ := q.planner.Catalog.Type(name)
			return t
		},
	}
}

// bindParameters replaces the parameters of a push query with their values.
func (c *call) bindParameters(state *definitions.State, s *syntax.Select) (*syntax.Select, error) {
	q, err := c.newPullQuery(state)
	if err == nil {
		s, c.parameterTypes, err = batch.BindWhere(s, q.batchConfig())
	}
	return s, err
}

func (q *pullQuery) listSources() (sources []*catalog.Source, _ error) {
	for _, source := range q.call.visibleSources(q.state) {
		sources = append(sources, source.Source)
	}
	return sources, nil
}

func (q *pullQuery) resolve(ref *syntax.TableRef) (batch.Relation, error) {
	source, err := q.planner.Resolve(q.call.ctx, syntax.Ident{Pos: ref.Pos, Name: q.call.matchName(q.state, ref.Name)})
	if err == nil {
		err = q.granted.addInput(q.call.ctx, source.Topic)
	}
	if err != nil {
		return nil, err
	}
	q.sources = append(q.sources, source.Name)
	q.readsStream = q.readsStream || source.Kind == catalog.Stream
	relation := newTopicRelation(q, source)
	if indexed := relation.withState(); indexed != nil {
		return indexed, nil
	}
	q.needsSync = true
	return relation, nil
}

func (q *pullQuery) header() api.Header {
	id := "query_" + strconv.FormatInt(rand.Int64(), 10)
	columns := q.plan.Columns()
	if q.readsStream {
		for i := range columns {
			columns[i].Role = catalog.Value
		}
	}
	return api.Header{QueryID: id, Columns: columns}
}

func (c *call) runPull(s *syntax.Select) error {
	defer prometheus.NewTimer(c.engine.metrics.pullSeconds).ObserveDuration()
	q, err := c.planPull(s)
	if err != nil {
		return err
	}
	defer q.budget.close()
	if err := c.out.Header(q.header()); err != nil {
		return err
	}
	if err := c.warn(q.stalenessWarnings()...); err != nil {
		return err
	}
	return c.whileGranted(q.granted, func() error {
		rows := rowBuffer{out: c.out, columns: q.plan.Columns(), budget: q.budget}
		limits := batch.Limits{Memory: q.budget.limit, Budget: q.budget}
		err := q.plan.Run(c.ctx, limits, func(row []any) error { return rows.add(api.Row{Values: row}) })
		if err != nil {
			return err
		}
		return rows.flush()
	})
}

// rowBuffer collects rows for one call of Output.Rows. A slow client blocks that call, and so the query.
type rowBuffer struct {
	out     api.Output
	columns []catalog.Column
	budget  *budget
	rows    []api.Row
	size    int
}

func (b *rowBuffer) add(row api.Row) error {
	const maxRows, maxSize = 500, 64 << 10
	size := len(row.Key)
	for i, value := range row.Values {
		size += types.TextSize(b.columns[i].Type, value)
		if err := types.CheckTextSize(size); err != nil {
			return err
		}
	}
	size = max(size, types.Size(row.Values))
	if size > maxSize {
		// The front end holds copies of the row until the client has read it, and may be in the broker's process.
		const copies = 4
		if err := b.budget.reserve(copies * int64(size)); err != nil {
			return err
		}
		defer b.budget.Release(copies * int64(size))
	}
	b.rows = append(b.rows, row)
	b.size += size
	if b.size < maxSize && len(b.rows) < maxRows {
		return nil
	}
	return b.flush()
}

func (b *rowBuffer) flush() error {
	rows := b.rows
	b.rows, b.size = nil, 0
	if len(rows) == 0 {
		return nil
	}
	return b.out.Rows(rows)
}
