package syntax

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/alecthomas/participle/v2/lexer"
)

type statementRule struct {
	Pos     lexer.Position
	QueryID terminal    `parser:"( (?= 'EXPLAIN' Name (';' | EOF)) 'EXPLAIN' @Name"`
	Explain bool        `parser:"| @'EXPLAIN'?"`
	Command commandRule `parser:"  @@ ) ';'*"`
}

func (r *statementRule) build(b *builder) Statement {
	switch {
	case present(r.QueryID):
		return &Explain{Pos: at(r.Pos), QueryID: identOf(r.QueryID)}
	case r.Explain:
		return &Explain{Pos: at(r.Pos), Statement: r.Command.build(b)}
	}
	return r.Command.build(b)
}

// commandRule is any statement except EXPLAIN.
type commandRule interface{ rule[Statement] }

type selectCommandRule struct {
	Query *queryRule `parser:"@@"`
}

func (r *selectCommandRule) build(b *builder) Statement { return r.Query.build(b) }

type createRule struct {
	Create    terminal          `parser:"@'CREATE'"`
	TypeName  *newNameRule      `parser:"( 'TYPE' @@"`
	Type      *typeRule         `parser:"  'AS' @@"`
	Sink      bool              `parser:"| (@'SINK' | (?= 'SOURCE' 'CONNECTOR') 'SOURCE')"`
	Connector *newNameRule      `parser:"  'CONNECTOR' @@"`
	With      *withRule         `parser:"  @@"`
	Source    *createSourceRule `parser:"| @@ )"`
}

type newNameRule struct {
	IfNotExists bool     `parser:"((?= 'IF' 'NOT') @'IF' 'NOT' 'EXISTS')?"`
	Name        terminal `parser:"@Name"`
}

func (r *createRule) build(b *builder) Statement {
	pos := posOf(r.Create)
	if t := r.TypeName; t != nil {
		return &CreateType{Pos: pos, IfNotExists: t.IfNotExists, Name: identOf(t.Name), Type: r.Type.build(b)}
	}
	if c := r.Connector; c != nil {
		return &CreateConnector{
			Pos: pos, Sink: r.Sink, IfNotExists: c.IfNotExists, Name: identOf(c.Name), With: r.With.build(b),
		}
	}
	return r.Source.buildAt(b, pos)
}

type createSourceRule struct {
	OrReplace bool         `parser:"(@'OR' 'REPLACE')?"`
	ReadOnly  bool         `parser:"@'SOURCE'?"`
	Kind      SourceKind   `parser:"@('STREAM' | 'TABLE')"`
	New       *newNameRule `parser:"@@"`
	Columns   *columnsRule `parser:"('(' @@ ')')?"`
	With      *withRule    `parser:"@@?"`
	Query     *queryRule   `parser:"('AS' @@)?"`
}

func (r *createSourceRule) buildAt(b *builder, pos Pos) Statement {
	name, columns, with := identOf(r.New.Name), r.Columns.build(b), r.With.build(b)
	switch {
	case r.Query == nil:
		return &CreateSource{
			Pos: pos, Kind: r.Kind, OrReplace: r.OrReplace, IfNotExists: r.New.IfNotExists, ReadOnly: r.ReadOnly,
			Name: name, Columns: columns, With: with,
		}
	case r.ReadOnly:
		b.fail(errorf(pos, "CREATE SOURCE %s cannot have AS SELECT", r.Kind).WithHint("remove the word SOURCE"))
	case columns != nil:
		b.fail(errorf(columns[0], "CREATE %s with AS SELECT cannot declare columns", r.Kind).
			WithHint("name the columns in the SELECT list with AS"))
	}
	return &CreateAs{
		Pos: pos, Kind: r.Kind, OrReplace: r.OrReplace, IfNotExists: r.New.IfNotExists,
		Name: name, With: with, Query: r.Query.build(b),
	}
}

type withRule struct {
	List []*propertyRule `parser:"'WITH' '(' @@ (',' @@)* ')'"`
}

func (r *withRule) build(b *builder) []Property {
	if r == nil {
		return nil
	}
	return buildAll(b, r.List)
}

type propertyRule struct {
	Name  terminal `parser:"@(Name | String) '='"`
	Sign  string   `parser:"( @'-'?"`
	Value terminal `parser:"  @(Integer | Fraction) | @(String | 'TRUE' | 'FALSE' | 'NULL') )"`
}

func (r *propertyRule) build(*builder) Property {
	value := literalOf(r.Value)
	value.Value = r.Sign + value.Value
	return Property{Pos: posOf(r.Name), Name: textOf(r.Name), Value: value}
}

type insertRule struct {
	Insert  terminal    `parser:"@'INSERT' 'INTO'"`
	Target  terminal    `parser:"@Name"`
	Columns *namesRule  `parser:"( @@?"`
	Values  []*exprRule `parser:"  'VALUES' '(' (@@ (',' @@)*)? ')'"`
	With    *withRule   `parser:"| @@?"`
	Query   *queryRule  `parser:"  @@ )"`
}

func (r *insertRule) build(b *builder) Statement {
	pos, target := posOf(r.Insert), identOf(r.Target)
	if r.Query != nil {
		return &InsertSelect{Pos: pos, Target: target, With: r.With.build(b), Query: r.Query.build(b)}
	}
	return &InsertValues{Pos: pos, Target: target, Columns: r.Columns.idents(), Values: buildAll(b, r.Values)}
}

type dropRule struct {
	Drop     terminal `parser:"@'DROP'"`
	Kind     string   `parser:"@('STREAM' | 'TABLE' | 'TYPE' | 'CONNECTOR')"`
	IfExists bool     `parser:"((?= 'IF' 'EXISTS') @'IF' 'EXISTS')?"`
	Name     terminal `parser:"@Name"`
	Delete   terminal `parser:"(@'DELETE' 'TOPIC')?"`
}

func (r *dropRule) build(b *builder) Statement {
	pos, name := posOf(r.Drop), identOf(r.Name)
	if kind := SourceKind(r.Kind); kind == Stream || kind == Table {
		return &DropSource{Pos: pos, Kind: kind, IfExists: r.IfExists, Name: name, DeleteTopic: present(r.Delete)}
	}
	if present(r.Delete) {
		b.fail(errorf(posOf(r.Delete), "DROP %s cannot have DELETE TOPIC", r.Kind))
	}
	if r.Kind == "TYPE" {
		return &DropType{Pos: pos, IfExists: r.IfExists, Name: name}
	}
	return &DropConnector{Pos: pos, IfExists: r.IfExists, Name: name}
}

type alterRule struct {
	Alter    terminal     `parser:"@'ALTER'"`
	Property terminal     `parser:"( 'SYSTEM' @String"`
	Value    terminal     `parser:"  '=' @String"`
	QueryID  terminal     `parser:"| 'QUERY' @Name 'OWNER' 'TO' 'CURRENT_USER'"`
	Kind     SourceKind   `parser:"| @('STREAM' | 'TABLE')"`
	Name     terminal     `parser:"  @Name"`
	Add      []*fieldRule `parser:"  'ADD' 'COLUMN'? @@ (',' 'ADD' 'COLUMN'? @@)* )"`
}

func (r *alterRule) build(b *builder) Statement {
	if present(r.Property) {
		return &AlterSystem{Pos: posOf(r.Alter), Name: textOf(r.Property), Value: textOf(r.Value)}
	}
	if present(r.QueryID) {
		return &AlterQueryOwner{Pos: posOf(r.Alter), QueryID: identOf(r.QueryID)}
	}
	alter := &AlterSource{Pos: posOf(r.Alter), Kind: r.Kind, Name: identOf(r.Name)}
	for _, f := range buildAll(b, r.Add) {
		alter.Add = append(alter.Add, ColumnDef{Pos: f.Pos, Name: f.Name, Type: f.Type})
	}
	return alter
}

type showRule struct {
	Show     terminal `parser:"@('SHOW' | 'LIST')"`
	Detailed []string `parser:"( @('STREAMS' | 'TABLES' | 'QUERIES' | 'ALL'? 'TOPICS')"`
	Extended bool     `parser:"  @'EXTENDED'?"`
	Plain    []string `parser:"| @('PROPERTIES' | 'FUNCTIONS' | 'TYPES' | 'VARIABLES' | 'DEFINITIONS')"`
	Connect  []string `parser:"| @(('SOURCE' | 'SINK')? 'CONNECTORS' | 'CONNECTOR' 'PLUGINS') )"`
}

func (r *showRule) build(*builder) Statement {
	words := slices.Concat(r.Detailed, r.Plain, r.Connect)
	return &Show{Pos: posOf(r.Show), Kind: ShowKind(strings.Join(words, " ")), Extended: r.Extended}
}

// describeRule also accepts EXTENDED before the name, where early versions of ksqlDB had it.
type describeRule struct {
	Describe      terminal     `parser:"@'DESCRIBE'"`
	ExtendedFirst bool         `parser:"@'EXTENDED'?"`
	Kind          DescribeKind `parser:"( @('STREAMS' | 'TABLES') | ((?= Name Name) @('FUNCTION' | 'CONNECTOR'))?"`
	Name          terminal     `parser:"  @Name )"`
	Extended      bool         `parser:"@'EXTENDED'?"`
}

func (r *describeRule) build(*builder) Statement {
	extended := r.Extended || r.ExtendedFirst
	return &Describe{Pos: posOf(r.Describe), Kind: r.Kind, Name: identOf(r.Name), Extended: extended}
}

type printRule struct {
	Print         terminal `parser:"@'PRINT'"`
	Topic         terminal `parser:"@(Name | String)"`
	FromBeginning bool     `parser:"(@'FROM' 'BEGINNING')?"`
	Interval      terminal `parser:"(('INTERVAL' | 'SAMPLE') @Integer)?"`
	Limit         terminal `parser:"('LIMIT' @Integer)?"`
}

func (r *printRule) build(b *builder) Statement {
	s := &PrintTopic{Pos: posOf(r.Print), Topic: b.verbatim(r.Topic), FromBeginning: r.FromBeginning}
	if present(r.Interval) {
		s.Interval = b.integer(r.Interval, 1, math.MaxInt64)
	}
	if present(r.Limit) {
		s.Limit = new(b.integer(r.Limit, 0, math.MaxInt64))
	}
	return s
}

type controlRule struct {
	Action  terminal `parser:"@('TERMINATE' | 'PAUSE' | 'RESUME')"`
	QueryID terminal `parser:"('ALL' | @Name)"`
}

func (r *controlRule) build(*builder) Statement {
	return &ControlQuery{
		Pos: posOf(r.Action), Action: QueryAction(r.Action.Value),
		All: !present(r.QueryID), QueryID: identOf(r.QueryID),
	}
}

type sessionRule struct {
	Pos      lexer.Position
	Set      terminal `parser:"  ( 'SET' @String"`
	Define   terminal `parser:"  | 'DEFINE' @Name )"`
	Value    terminal `parser:"  '=' @String"`
	Unset    terminal `parser:"| 'UNSET' @String"`
	Undefine terminal `parser:"| 'UNDEFINE' @Name"`
	Script   terminal `parser:"| 'RUN' 'SCRIPT' @String"`
}

func (r *sessionRule) build(b *builder) Statement {
	pos := at(r.Pos)
	switch {
	case present(r.Set):
		return &Set{Pos: pos, Name: textOf(r.Set), Value: textOf(r.Value)}
	case present(r.Unset):
		return &Unset{Pos: pos, Name: textOf(r.Unset)}
	case present(r.Script):
		return &RunScript{Pos: pos, Path: textOf(r.Script)}
	}
	variable := cmp.Or(r.Define, r.Undefine)
	if !isWord(variable.Value) {
		b.fail(errorf(posOf(variable), "the name of a variable must start with a letter or an underscore"))
	}
	if present(r.Define) {
		return &Define{Pos: pos, Name: b.verbatim(variable).Name, Value: textOf(r.Value)}
	}
	return &Undefine{Pos: pos, Name: b.verbatim(variable).Name}
}

type assertRule struct {
	Assert    terminal       `parser:"@'ASSERT'"`
	Row       *rowTargetRule `parser:"( ( 'VALUES' @@ 'VALUES'"`
	Tombstone *rowTargetRule `parser:"  | 'NULL' 'VALUES' @@ 'KEY' )"`
	Values    []*exprRule    `parser:"  '(' (@@ (',' @@)*)? ')'"`
	Kind      SourceKind     `parser:"| @('STREAM' | 'TABLE')"`
	Name      terminal       `parser:"  @Name"`
	Columns   *columnsRule   `parser:"  ('(' @@ ')')?"`
	With      *withRule      `parser:"  @@?"`
	Existence *existenceRule `parser:"| @@ )"`
}

type rowTargetRule struct {
	Source  terminal   `parser:"@Name"`
	Columns *namesRule `parser:"@@?"`
}

func (r *assertRule) build(b *builder) Statement {
	pos := posOf(r.Assert)
	if r.Existence != nil {
		return r.Existence.buildAt(b, pos)
	}
	if target := cmp.Or(r.Row, r.Tombstone); target != nil {
		return &AssertValues{
			Pos: pos, Tombstone: r.Tombstone != nil,
			Source: identOf(target.Source), Columns: target.Columns.idents(), Values: buildAll(b, r.Values),
		}
	}
	return &AssertSource{
		Pos: pos, Kind: r.Kind, Name: identOf(r.Name), Columns: r.Columns.build(b), With: r.With.build(b),
	}
}

type existenceRule struct {
	NotExists bool          `parser:"(@'NOT' 'EXISTS')?"`
	Topic     terminal      `parser:"( 'TOPIC' @(Name | String)"`
	With      *withRule     `parser:"  @@?"`
	Subject   terminal      `parser:"| 'SCHEMA' ('SUBJECT' @(Name | String))?"`
	ID        terminal      `parser:"  ('ID' @Integer)? )"`
	Timeout   *durationRule `parser:"('TIMEOUT' @@)?"`
}

func (r *existenceRule) buildAt(b *builder, pos Pos) Statement {
	timeout := r.Timeout.build(b)
	if present(r.Topic) {
		return &AssertTopic{
			Pos: pos, NotExists: r.NotExists, Topic: b.verbatim(r.Topic), With: r.With.build(b), Timeout: timeout,
		}
	}
	s := &AssertSchema{Pos: pos, NotExists: r.NotExists, Subject: b.verbatim(r.Subject).Name, Timeout: timeout}
	if present(r.ID) {
		s.ID = new(b.integer(r.ID, 0, math.MaxInt32))
	} else if s.Subject == "" {
		b.fail(errorf(pos, "ASSERT SCHEMA needs SUBJECT, ID or both"))
	}
	return s
}
