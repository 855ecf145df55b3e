package syntax

import (
	"cmp"
	"math"
	"strconv"

	"github.com/alecthomas/participle/v2/lexer"
)

type queryRule struct {
	With    []*commonTableRule `parser:"((?= 'WITH' Name) 'WITH' @@ (',' @@)*)?"`
	First   *termRule          `parser:"@@"`
	Unions  []*unionRule       `parser:"@@*"`
	OrderBy []*orderRule       `parser:"('ORDER' 'BY' @@ (',' @@)*)?"`
	Emit    Emit               `parser:"('EMIT' @('CHANGES' | 'FINAL'))?"`
	Counts  []*countRule       `parser:"@@*"`
}

func (r *queryRule) build(b *builder) *Select {
	with, terms := buildAll(b, r.With), r.First.unions(b, true)
	for _, union := range r.Unions {
		terms = append(terms, union.Term.unions(b, union.All)...)
	}
	q := terms[0].Query
	q.Unions = append(q.Unions, terms[1:]...)
	q.With, q.OrderBy, q.Emit = with, buildAll(b, r.OrderBy), r.Emit
	for _, count := range r.Counts {
		clause := &q.Limit
		if count.Keyword.Value == "OFFSET" {
			clause = &q.Offset
		}
		if *clause != nil {
			b.fail(errRepeated(count.Keyword))
		}
		*clause = count.build(b)
	}
	return q
}

func (r *queryRule) subquery(b *builder, kind SubqueryKind) *Subquery {
	q := r.build(b)
	return &Subquery{Pos: q.Pos, Kind: kind, Query: q}
}

func errRepeated(keyword terminal) error {
	return errorf(posOf(keyword), "%s occurs more than once", keyword.Value)
}

type commonTableRule struct {
	Name    terminal   `parser:"@Name"`
	Columns *namesRule `parser:"@@?"`
	Query   *queryRule `parser:"'AS' '(' @@ ')'"`
}

func (r *commonTableRule) build(b *builder) CommonTable {
	return CommonTable{Pos: posOf(r.Name), Name: textOf(r.Name), Columns: r.Columns.names(), Query: r.Query.build(b)}
}

// countRule ignores the cast in LIMIT $1::INTEGER, which SQLAlchemy writes.
type countRule struct {
	Keyword terminal `parser:"@('LIMIT' | 'OFFSET')"`
	Count   terminal `parser:"(@(Integer | String | 'ALL' | 'NULL') | @Param ('::' ('INTEGER' | 'BIGINT'))?)"`
}

func (r *countRule) build(b *builder) Expr {
	if r.Count.Type == paramTerminal {
		return b.param(r.Count)
	}
	count := r.Count
	if count.Type == otherTerminal { // ALL and NULL mean the same as no clause.
		return nil
	}
	if count.Type == stringTerminal { // A driver that writes parameters into the text puts them in quotes.
		count.Value = textOf(count)
	}
	n := b.integer(count, 0, math.MaxInt64)
	return &Literal{Pos: posOf(count), Kind: IntegerLiteral, Value: strconv.FormatInt(n, 10)}
}

type unionRule struct {
	All  bool      `parser:"'UNION' @'ALL'?"`
	Term *termRule `parser:"@@"`
}

// termRule is an operand of UNION. Each row of VALUES becomes a SELECT without FROM.
type termRule struct {
	Select *selectRule `parser:"  @@"`
	Rows   []*rowRule  `parser:"| 'VALUES' @@ (',' @@)*"`
}

func (r *termRule) unions(b *builder, all bool) []Union {
	if r.Select != nil {
		return []Union{{All: all, Query: r.Select.build(b)}}
	}
	var unions []Union
	for _, row := range r.Rows {
		unions = append(unions, Union{All: all, Query: row.build(b)})
	}
	return unions
}

type rowRule struct {
	Values []*exprRule `parser:"'(' @@ (',' @@)* ')'"`
}

func (r *rowRule) build(b *builder) *Select {
	var items []SelectItem
	for i, e := range buildAll(b, r.Values) {
		items = append(items, SelectItem{Pos: e.Position(), Expr: e, Alias: "COLUMN" + strconv.Itoa(i+1)})
	}
	return &Select{Pos: items[0].Pos, Items: items}
}

type orderRule struct {
	Expr  *exprRule `parser:"@@"`
	Desc  bool      `parser:"('ASC' | @'DESC')?"`
	Nulls string    `parser:"('NULLS' @('FIRST' | 'LAST'))?"`
}

func (r *orderRule) build(b *builder) OrderItem {
	return OrderItem{Expr: r.Expr.build(b), Desc: r.Desc, NullsFirst: r.Nulls == "FIRST" || r.Nulls == "" && r.Desc}
}

type selectRule struct {
	Select      terminal        `parser:"@'SELECT'"`
	Distinct    bool            `parser:"@'DISTINCT'?"`
	Items       []*itemRule     `parser:"@@ (',' @@)*"`
	From        []*relationRule `parser:"('FROM' @@ (',' @@)*)?"`
	Window      *windowRule     `parser:"('WINDOW' @@)?"`
	Where       *exprRule       `parser:"('WHERE' @@)?"`
	GroupBy     []*exprRule     `parser:"('GROUP' 'BY' @@ (',' @@)*)?"`
	PartitionBy []*exprRule     `parser:"('PARTITION' 'BY' @@ (',' @@)*)?"`
	Having      *exprRule       `parser:"('HAVING' @@)?"`
}

func (r *selectRule) build(b *builder) *Select {
	q := &Select{Pos: posOf(r.Select), Distinct: r.Distinct, Items: buildAll(b, r.Items)}
	for _, relation := range buildAll(b, r.From) {
		if q.From != nil {
			relation = &Join{Pos: relation.Position(), Kind: CrossJoin, Left: q.From, Right: relation}
		}
		q.From = relation
	}
	q.Window, q.Where = r.Window.build(b), r.Where.build(b)
	q.GroupBy, q.PartitionBy, q.Having = b.keys(r.GroupBy), b.keys(r.PartitionBy), r.Having.build(b)
	return q
}

// keys converts the list of GROUP BY or PARTITION BY, which may be in parentheses.
func (b *builder) keys(rules []*exprRule) []Expr {
	list := buildAll(b, rules)
	if len(list) == 1 {
		if t, ok := list[0].(*tuple); ok {
			b.claim()
			return t.list
		}
	}
	return list
}

type itemRule struct {
	Pos   lexer.Position
	Star  bool       `parser:"  @'*'"`
	Expr  *exprRule  `parser:"| @@"`
	Alias *aliasRule `parser:"  @@?"`
}

func (r *itemRule) build(b *builder) SelectItem {
	if r.Star {
		return SelectItem{Pos: at(r.Pos), Expr: &Star{Pos: at(r.Pos)}}
	}
	item := SelectItem{Pos: at(r.Pos), Expr: r.Expr.build(b), Alias: r.Alias.name()}
	if _, ok := item.Expr.(*Star); ok && r.Alias == nil {
		b.claim()
	}
	return item
}

// aliasRule is an alias. Without AS, it must not be the start of a clause whose first word is not reserved.
type aliasRule struct {
	Select   terminal `parser:"  (?= 'AS' 'SELECT' (',' | 'FROM')) 'AS' @'SELECT'"` // Metabase uses this alias.
	Explicit terminal `parser:"| 'AS' @Name | (?= Name) (?! 'EMIT' | 'UNION' | 'CROSS' | 'USING' | 'NATURAL')"`
	Implicit terminal `parser:"(?! ('ORDER' | 'PARTITION') 'BY' | 'OFFSET' (Integer | Param)) @Name"`
}

func (r *aliasRule) name() string {
	if r == nil {
		return ""
	}
	return textOf(cmp.Or(r.Select, r.Explicit, r.Implicit))
}

// windowRule starts with an optional name, which has no meaning in ksqlDB either.
type windowRule struct {
	Kind    terminal      `parser:"((?= Name Name '(') Name)? (@('TUMBLING' | 'HOPPING') '(' 'SIZE' | @'SESSION' '(')"`
	Size    *durationRule `parser:"@@"`
	Options []*optionRule `parser:"(',' @@)* ')'"`
}

type optionRule struct {
	Keyword  terminal      `parser:"  (@'ADVANCE' 'BY' | @'RETENTION' | @'GRACE' 'PERIOD')"`
	Duration *durationRule `parser:"  @@"`
	Time     terminal      `parser:"| @'TIME' 'ZONE'"`
	Zone     terminal      `parser:"  @String"`
}

func (r *windowRule) build(b *builder) *Window {
	if r == nil {
		return nil
	}
	w := &Window{Pos: posOf(r.Kind), Kind: WindowKind(r.Kind.Value), Size: *r.Size.build(b)}
	seen := map[string]bool{}
	for _, option := range r.Options {
		keyword := cmp.Or(option.Keyword, option.Time)
		if seen[keyword.Value] {
			b.fail(errRepeated(keyword))
		}
		seen[keyword.Value] = true
		switch d := option.Duration.build(b); keyword.Value {
		case "ADVANCE":
			w.Advance = *d
		case "RETENTION":
			w.Retention = d
		case "GRACE":
			w.Grace = d
		default:
			w.TimeZone = textOf(option.Zone)
		}
	}
	if seen["ADVANCE"] != (w.Kind == Hopping) {
		b.fail(errorf(w, "a %s window %s ADVANCE BY", w.Kind, either(w.Kind == Hopping, "needs", "cannot have")).
			WithHint("write, for example, HOPPING (SIZE 1 HOUR, ADVANCE BY 5 MINUTES)"))
	}
	return w
}

type relationRule struct {
	First *sourceRule `parser:"@@"`
	Joins []*joinRule `parser:"@@*"`
}

func (r *relationRule) build(b *builder) Relation {
	relation := r.First.build(b)
	for _, join := range r.Joins {
		relation = join.apply(b, relation)
	}
	return relation
}

type sourceRule struct {
	Pos     lexer.Position
	Nested  *relationRule `parser:"  (?= '(' (?! 'SELECT' | 'VALUES' | 'WITH')) '(' @@ ')'"`
	Named   *namedRule    `parser:"| ( @@"`
	Query   *queryRule    `parser:"  | '(' @@ ')' )"`
	Alias   *aliasRule    `parser:"  ( @@"`
	Columns *namesRule    `parser:"    @@? )?"`
}

func (r *sourceRule) build(b *builder) Relation {
	pos, alias, columns := at(r.Pos), r.Alias.name(), r.Columns.names()
	switch {
	case r.Nested != nil:
		return r.Nested.build(b)
	case r.Query != nil:
		return &SubqueryRef{Pos: pos, Query: r.Query.build(b), Alias: alias, Columns: columns}
	case r.Named.Call != nil:
		return &FunctionRef{Pos: pos, Call: r.Named.call(b), Alias: alias, Columns: columns}
	case columns != nil:
		b.fail(errorf(posOf(r.Columns.List[0]), "the alias of a stream or a table cannot rename its columns"))
	}
	schema, name := r.Named.split(b)
	return &TableRef{Pos: pos, Schema: schema, Name: name, Alias: alias}
}

type joinRule struct {
	Pos    lexer.Position
	Cross  *sourceRule `parser:"  'CROSS' 'JOIN' @@"`
	Kind   JoinKind    `parser:"| (@'INNER' | @('LEFT' | 'RIGHT' | 'FULL') 'OUTER'?)? 'JOIN'"`
	Right  *sourceRule `parser:"  @@"`
	Within *withinRule `parser:"  @@?"`
	On     *exprRule   `parser:"  ( 'ON' @@"`
	Using  *namesRule  `parser:"  | 'USING' @@ )"`
}

func (r *joinRule) apply(b *builder, left Relation) Relation {
	if r.Cross != nil {
		return &Join{Pos: at(r.Pos), Kind: CrossJoin, Left: left, Right: r.Cross.build(b)}
	}
	join := &Join{
		Pos: at(r.Pos), Kind: cmp.Or(r.Kind, InnerJoin), Left: left, Right: r.Right.build(b),
		Within: r.Within.build(b), On: r.On.build(b),
	}
	for _, column := range r.Using.idents() {
		condition := &Binary{
			Pos: column.Pos, Op: OpEq, Left: b.columnOf(left, column), Right: b.columnOf(join.Right, column),
		}
		if join.On != nil {
			condition = &Binary{Pos: column.Pos, Op: OpAnd, Left: join.On, Right: condition}
		}
		join.On, join.Using = condition, append(join.Using, column.Name)
	}
	return join
}

// columnOf qualifies a column of USING with the name of one side of the join.
func (b *builder) columnOf(side Relation, column Ident) Expr {
	ref := &ColumnRef{Pos: column.Pos, Name: column.Name}
	switch side := side.(type) {
	case *TableRef:
		ref.Table = cmp.Or(side.Alias, side.Name)
	case *SubqueryRef:
		ref.Table = side.Alias
	case *FunctionRef:
		ref.Table = side.Alias
	}
	if ref.Table == "" {
		b.fail(errorf(column, "USING needs one named source on each side of the join").WithHint("use ON instead"))
	}
	return ref
}

type withinRule struct {
	Within terminal        `parser:"@'WITHIN'"`
	Bounds []*durationRule `parser:"(@@ | '(' @@ ',' @@ ')')"`
	Grace  *durationRule   `parser:"('GRACE' 'PERIOD' @@)?"`
}

func (r *withinRule) build(b *builder) *Within {
	if r == nil {
		return nil
	}
	bounds := buildAll(b, r.Bounds)
	return &Within{Pos: posOf(r.Within), Before: *bounds[0], After: *bounds[len(bounds)-1], Grace: r.Grace.build(b)}
}
