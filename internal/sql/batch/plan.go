package batch

import (
	"context"
	"strings"
	"time"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// These constants bound the cost of planning.
const (
	maxRelations = 200
	maxColumns   = 10_000 // in any row
	// maxPlanningSteps counts compiled nodes and compared column names.
	maxPlanningSteps = 20_000_000
)

// Plan is a query that is ready to run once. It is not safe for concurrent use.
type Plan struct {
	config     Config
	root       *result
	subqueries []*operator // for Explain
	parameters []parameter
	// dialect has the options that the scopes of all expressions share.
	dialect expr.Scope
	// commonTables has the queries of WITH that are visible at this point of the planning, the innermost last.
	commonTables []*commonTable

	relations     int
	planningSteps int

	// meter is valid during Run.
	meter meter
}

// operator is a node of a plan.
type operator struct {
	// label and details make the operator's line in Explain. An operator without a label has no line.
	label   string
	details []syntax.Expr
	inputs  []*operator
	// run passes all rows to yield. In a correlated subquery, it is called once for each outer row.
	run func(yield consumer) error
}

// consumer receives a row. It may keep the row, and must not modify it.
type consumer = func(row []any) error

// result is a planned query.
type result struct {
	*operator
	columns []catalog.Column
}

// New checks and plans a query. It reads no rows, and does not modify the syntax tree.
func New(query *syntax.Select, config Config) (*Plan, error) {
	p := newPlan(config)
	var err error
	if p.root, err = p.planQuery(query, nil); err != nil {
		return nil, err
	}
	fields := make([]types.Field, len(p.root.columns))
	for i, c := range p.root.columns {
		fields[i] = types.Field{Name: c.Name, Type: c.Type}
	}
	if err := expr.CheckTypeSize(types.Struct(fields...)); err != nil {
		return nil, err
	}
	if !config.IsPostgreSQL {
		if err := checkDistinctNames(query, p.root.columns); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func newPlan(config Config) *Plan {
	p := &Plan{config: config, dialect: expr.Scope{
		Now: func() time.Time { return config.Now }, Settings: config.Settings, Type: config.Type,
		Standard: true, PostgreSQL: config.IsPostgreSQL, TimeZone: config.TimeZone, SortsAggregates: true,
	}}
	for _, given := range config.Parameters {
		p.parameters = append(p.parameters, parameter{Parameter: given})
	}
	return p
}

// Columns returns the columns of the result.
func (p *Plan) Columns() []catalog.Column {
	columns := make([]catalog.Column, len(p.root.columns))
	for i, c := range p.root.columns {
		if c.Type.Kind == types.NullKind {
			c.Type = types.String
		}
		columns[i] = c
	}
	return columns
}

// Run passes the rows of the result to yield, which must not modify them. It returns the first error of yield, of a
// relation, of an expression or of ctx.
func (p *Plan) Run(ctx context.Context, limits Limits, yield func(row []any) error) error {
	if given := len(p.config.Parameters); given < len(p.parameters) {
		return types.ErrInvalid.Errorf("the parameter $%d has no value", given+1).
			WithHint("pass a value for each parameter, or write the value in the query")
	}
	p.meter = newMeter(ctx, limits)
	defer p.meter.close()
	return p.root.run(yield)
}

// Explain returns one line for each operator. The inputs of an operator are indented below it.
func (p *Plan) Explain() string {
	var text strings.Builder
	p.root.explain(&text, "")
	for _, subquery := range p.subqueries {
		subquery.explain(&text, "")
	}
	return text.String()
}

func (o *operator) explain(text *strings.Builder, indent string) {
	if o.label != "" {
		text.WriteString(indent + o.label)
		separator := ": "
		for _, e := range o.details {
			text.WriteString(separator + syntax.Format(e))
			separator = ", "
		}
		text.WriteByte('\n')
		indent += "  "
	}
	for _, input := range o.inputs {
		input.explain(text, indent)
	}
}

// then returns an operator whose only input is o.
func (o *operator) then(label string, details []syntax.Expr, run func(yield consumer) error) *operator {
	return &operator{label: label, details: details, inputs: []*operator{o}, run: run}
}

func (p *Plan) spendPlanning(steps int) error {
	p.planningSteps += steps
	if p.planningSteps > maxPlanningSteps {
		return types.ErrLimit.Errorf("the query is too complex to plan").WithHint("split it into several queries")
	}
	return nil
}

func checkWidth(columns int) error {
	if columns > maxColumns {
		return types.ErrLimit.Errorf("a row of the query has more than %d columns", maxColumns).
			WithHint("select fewer columns")
	}
	return nil
}
