package syntax

import (
	"strings"
	"time"
)

// Statement is a *Select or one of the statements in this file.
type Statement interface {
	Node
	statement()
}

// SourceKind distinguishes streams from tables.
type SourceKind string

// The kinds of sources.
const (
	Stream SourceKind = "STREAM"
	Table  SourceKind = "TABLE"
)

// Property is an item of WITH (...).
type Property struct {
	Pos
	Name  string // as written if it is quoted or a string, otherwise in upper case
	Value *Literal
}

// IsQueryID reports whether the property names the query of an INSERT statement.
func (p Property) IsQueryID() bool { return strings.EqualFold(p.Name, "QUERY_ID") }

// Constraint determines the part of a record that holds a column.
type Constraint string

// The constraints of columns.
const (
	NoConstraint Constraint = ""
	Key          Constraint = "KEY"
	PrimaryKey   Constraint = "PRIMARY KEY"
	Headers      Constraint = "HEADERS"
	Header       Constraint = "HEADER"
)

// ColumnDef declares a column.
type ColumnDef struct {
	Pos
	Name       string
	Type       *Type
	Constraint Constraint
	HeaderKey  string // of HEADER('key')
}

// CreateSource is CREATE STREAM or CREATE TABLE over a topic.
type CreateSource struct {
	Pos
	Kind        SourceKind
	OrReplace   bool
	IfNotExists bool
	ReadOnly    bool // CREATE SOURCE STREAM or CREATE SOURCE TABLE
	Name        Ident
	Columns     []ColumnDef
	With        []Property
}

// CreateAs is CREATE STREAM or CREATE TABLE with AS SELECT.
type CreateAs struct {
	Pos
	Kind        SourceKind
	OrReplace   bool
	IfNotExists bool
	Name        Ident
	With        []Property
	Query       *Select
}

// InsertSelect is INSERT INTO target [WITH (...)] query.
type InsertSelect struct {
	Pos
	Target Ident
	With   []Property
	Query  *Select
}

// InsertValues is INSERT INTO target [(columns)] VALUES (values).
type InsertValues struct {
	Pos
	Target  Ident
	Columns []Ident
	Values  []Expr
}

// DropSource is DROP STREAM or DROP TABLE.
type DropSource struct {
	Pos
	Kind        SourceKind
	IfExists    bool
	Name        Ident
	DeleteTopic bool
}

// AlterSource is ALTER STREAM or ALTER TABLE with ADD COLUMN.
type AlterSource struct {
	Pos
	Kind SourceKind
	Name Ident
	Add  []ColumnDef
}

// CreateType is CREATE TYPE name AS type.
type CreateType struct {
	Pos
	IfNotExists bool
	Name        Ident
	Type        *Type
}

// DropType is DROP TYPE.
type DropType struct {
	Pos
	IfExists bool
	Name     Ident
}

// CreateConnector is CREATE SOURCE CONNECTOR or CREATE SINK CONNECTOR.
type CreateConnector struct {
	Pos
	Sink        bool
	IfNotExists bool
	Name        Ident
	With        []Property
}

// DropConnector is DROP CONNECTOR.
type DropConnector struct {
	Pos
	IfExists bool
	Name     Ident
}

// ShowKind is the text after SHOW or LIST.
type ShowKind string

// The lists that SHOW returns.
const (
	ShowProperties       ShowKind = "PROPERTIES"
	ShowTopics           ShowKind = "TOPICS"
	ShowAllTopics        ShowKind = "ALL TOPICS"
	ShowStreams          ShowKind = "STREAMS"
	ShowTables           ShowKind = "TABLES"
	ShowQueries          ShowKind = "QUERIES"
	ShowFunctions        ShowKind = "FUNCTIONS"
	ShowTypes            ShowKind = "TYPES"
	ShowVariables        ShowKind = "VARIABLES"
	ShowDefinitions      ShowKind = "DEFINITIONS"
	ShowConnectors       ShowKind = "CONNECTORS"
	ShowSourceConnectors ShowKind = "SOURCE CONNECTORS"
	ShowSinkConnectors   ShowKind = "SINK CONNECTORS"
	ShowConnectorPlugins ShowKind = "CONNECTOR PLUGINS"
)

// Show is SHOW or LIST.
type Show struct {
	Pos
	Kind     ShowKind
	Extended bool
}

// DescribeKind is the keyword after DESCRIBE.
type DescribeKind string

// The objects of DESCRIBE.
const (
	DescribeSource    DescribeKind = ""
	DescribeStreams   DescribeKind = "STREAMS"
	DescribeTables    DescribeKind = "TABLES"
	DescribeFunction  DescribeKind = "FUNCTION"
	DescribeConnector DescribeKind = "CONNECTOR"
)

// Describe is DESCRIBE.
type Describe struct {
	Pos
	Kind     DescribeKind
	Name     Ident // empty for DescribeStreams and DescribeTables
	Extended bool
}

// Explain is EXPLAIN with either a statement or the ID of a query.
type Explain struct {
	Pos
	Statement Statement
	QueryID   Ident
}

// PrintTopic is PRINT.
type PrintTopic struct {
	Pos
	Topic         Ident // as written, also without quotes
	FromBeginning bool
	Interval      int64  // 0 if absent
	Limit         *int64 // may be nil
}

// QueryAction is the first word of a ControlQuery.
type QueryAction string

// The actions on persistent queries.
const (
	Terminate QueryAction = "TERMINATE"
	Pause     QueryAction = "PAUSE"
	Resume    QueryAction = "RESUME"
)

// ControlQuery is TERMINATE, PAUSE or RESUME with either the ID of a query or ALL.
type ControlQuery struct {
	Pos
	Action  QueryAction
	All     bool
	QueryID Ident
}

// AlterQueryOwner is ALTER QUERY id OWNER TO CURRENT_USER.
type AlterQueryOwner struct {
	Pos
	QueryID Ident
}

// Set is SET 'name' = 'value'.
type Set struct {
	Pos
	Name, Value string
}

// Unset is UNSET 'name'.
type Unset struct {
	Pos
	Name string
}

// AlterSystem is ALTER SYSTEM 'name' = 'value'.
type AlterSystem struct {
	Pos
	Name, Value string
}

// Define is DEFINE name = 'value'. The name is as written. Substitute ignores its case.
type Define struct {
	Pos
	Name, Value string
}

// Undefine is UNDEFINE name. The name is as written.
type Undefine struct {
	Pos
	Name string
}

// RunScript is RUN SCRIPT 'path'.
type RunScript struct {
	Pos
	Path string
}

// AssertTopic is ASSERT [NOT EXISTS] TOPIC.
type AssertTopic struct {
	Pos
	NotExists bool
	Topic     Ident // as written, also without quotes
	With      []Property
	Timeout   *time.Duration // may be nil
}

// AssertSchema is ASSERT [NOT EXISTS] SCHEMA with a subject, an ID or both.
type AssertSchema struct {
	Pos
	NotExists bool
	Subject   string         // may be empty
	ID        *int64         // may be nil
	Timeout   *time.Duration // may be nil
}

// AssertValues is ASSERT VALUES or ASSERT NULL VALUES in a test file.
type AssertValues struct {
	Pos
	Tombstone bool // ASSERT NULL VALUES source (columns) KEY (values)
	Source    Ident
	Columns   []Ident
	Values    []Expr
}

// AssertSource is ASSERT STREAM or ASSERT TABLE in a test file.
type AssertSource struct {
	Pos
	Kind    SourceKind
	Name    Ident
	Columns []ColumnDef
	With    []Property
}

func (*Select) statement()          {}
func (*CreateSource) statement()    {}
func (*CreateAs) statement()        {}
func (*InsertSelect) statement()    {}
func (*InsertValues) statement()    {}
func (*DropSource) statement()      {}
func (*AlterSource) statement()     {}
func (*CreateType) statement()      {}
func (*DropType) statement()        {}
func (*CreateConnector) statement() {}
func (*DropConnector) statement()   {}
func (*Show) statement()            {}
func (*Describe) statement()        {}
func (*Explain) statement()         {}
func (*PrintTopic) statement()      {}
func (*ControlQuery) statement()    {}
func (*Set) statement()             {}
func (*Unset) statement()           {}
func (*AlterQueryOwner) statement() {}
func (*AlterSystem) statement()     {}
func (*Define) statement()          {}
func (*Undefine) statement()        {}
func (*RunScript) statement()       {}
func (*AssertTopic) statement()     {}
func (*AssertSchema) statement()    {}
func (*AssertValues) statement()    {}
func (*AssertSource) statement()    {}
