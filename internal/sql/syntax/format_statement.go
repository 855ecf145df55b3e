package syntax

func (p *printer) statement(s Statement) {
	switch s := s.(type) {
	case *Select:
		p.query(s)
	case *InsertSelect:
		p.print("INSERT INTO ", s.Target)
		p.with(s.With)
		p.print(" ", s.Query)
	case *InsertValues:
		p.print("INSERT INTO ", s.Target)
		p.printIf(len(s.Columns) > 0, " (", s.Columns, ")")
		p.print(" VALUES (", s.Values, ")")
	case *Show:
		p.print("SHOW ", s.Kind)
		p.printIf(s.Extended, " EXTENDED")
	case *Describe:
		p.print("DESCRIBE")
		p.printIf(s.Kind != DescribeSource, " ", s.Kind)
		p.printIf(s.Name.Name != "", " ",
			quoteIfAmong(s.Name.Name, "STREAMS", "TABLES", "FUNCTION", "CONNECTOR", "EXTENDED"))
		p.printIf(s.Extended, " EXTENDED")
	case *Explain:
		if s.Statement != nil {
			p.print("EXPLAIN ", s.Statement)
		} else {
			p.print("EXPLAIN ", s.QueryID)
		}
	case *PrintTopic:
		p.print("PRINT ", QuoteString(s.Topic.Name))
		p.printIf(s.FromBeginning, " FROM BEGINNING")
		p.printIf(s.Interval != 0, " INTERVAL ", s.Interval)
		p.printIf(s.Limit != nil, " LIMIT ", s.Limit)
	case *ControlQuery:
		p.print(s.Action, " ", either(s.All, "ALL", QuoteName(s.QueryID.Name)))
	case *AlterQueryOwner:
		p.print("ALTER QUERY ", QuoteName(s.QueryID.Name), " OWNER TO CURRENT_USER")
	case *Set:
		p.print("SET ", QuoteString(s.Name), " = ", QuoteString(s.Value))
	case *Unset:
		p.print("UNSET ", QuoteString(s.Name))
	case *AlterSystem:
		p.print("ALTER SYSTEM ", QuoteString(s.Name), " = ", QuoteString(s.Value))
	case *Define:
		p.print("DEFINE ", s.Name, " = ", QuoteString(s.Value))
	case *Undefine:
		p.print("UNDEFINE ", s.Name)
	case *RunScript:
		p.print("RUN SCRIPT ", QuoteString(s.Path))
	case *AssertTopic, *AssertSchema, *AssertValues, *AssertSource:
		p.assertion(s)
	default:
		p.definition(s)
	}
}

func (p *printer) definition(s Statement) {
	create := func(orReplace bool) string { return either(orReplace, "CREATE OR REPLACE ", "CREATE ") }
	ifNotExists := func(present bool) string { return either(present, " IF NOT EXISTS ", " ") }
	ifExists := func(present bool) string { return either(present, " IF EXISTS ", " ") }
	switch s := s.(type) {
	case *CreateSource:
		p.print(create(s.OrReplace), either(s.ReadOnly, "SOURCE ", ""), s.Kind, ifNotExists(s.IfNotExists), s.Name)
		p.printIf(len(s.Columns) > 0, " (", s.Columns, ")")
		p.with(s.With)
	case *CreateAs:
		p.print(create(s.OrReplace), s.Kind, ifNotExists(s.IfNotExists), s.Name)
		p.with(s.With)
		p.print(" AS ", s.Query)
	case *DropSource:
		p.print("DROP ", s.Kind, ifExists(s.IfExists), s.Name)
		p.printIf(s.DeleteTopic, " DELETE TOPIC")
	case *AlterSource:
		p.print("ALTER ", s.Kind, " ", s.Name, " ")
		printList(p, s.Add, func(c ColumnDef) { p.print("ADD COLUMN ", QuoteName(c.Name), " ", c.Type) })
	case *CreateType:
		p.print("CREATE TYPE", ifNotExists(s.IfNotExists), s.Name, " AS ", s.Type)
	case *DropType:
		p.print("DROP TYPE", ifExists(s.IfExists), s.Name)
	case *CreateConnector:
		p.print("CREATE ", either(s.Sink, "SINK", "SOURCE"), " CONNECTOR", ifNotExists(s.IfNotExists), s.Name)
		p.with(s.With)
	case *DropConnector:
		p.print("DROP CONNECTOR", ifExists(s.IfExists), s.Name)
	}
}

func (p *printer) assertion(s Statement) {
	p.print("ASSERT ")
	switch s := s.(type) {
	case *AssertTopic:
		p.printIf(s.NotExists, "NOT EXISTS ")
		p.print("TOPIC ", QuoteString(s.Topic.Name))
		p.with(s.With)
		p.printIf(s.Timeout != nil, " TIMEOUT ", s.Timeout)
	case *AssertSchema:
		p.printIf(s.NotExists, "NOT EXISTS ")
		p.print("SCHEMA")
		p.printIf(s.Subject != "", " SUBJECT ", QuoteString(s.Subject))
		p.printIf(s.ID != nil, " ID ", s.ID)
		p.printIf(s.Timeout != nil, " TIMEOUT ", s.Timeout)
	case *AssertValues:
		p.print(either(s.Tombstone, "NULL VALUES ", "VALUES "), s.Source)
		p.printIf(len(s.Columns) > 0, " (", s.Columns, ")")
		p.print(either(s.Tombstone, " KEY (", " VALUES ("), s.Values, ")")
	case *AssertSource:
		p.print(s.Kind, " ", s.Name)
		p.printIf(len(s.Columns) > 0, " (", s.Columns, ")")
		p.with(s.With)
	}
}

func (p *printer) columnDef(c ColumnDef) {
	p.print(QuoteName(c.Name), " ", c.Type)
	p.printIf(c.Constraint != NoConstraint, " ", c.Constraint)
	p.printIf(c.Constraint == Header, "(", QuoteString(c.HeaderKey), ")")
}

func (p *printer) with(properties []Property) {
	if len(properties) == 0 {
		return
	}
	p.print(" WITH (")
	printList(p, properties, func(property Property) {
		name := property.Name
		p.print(either(QuoteName(name) == name, name, QuoteString(name)), "=", property.Value)
	})
	p.print(")")
}

func (p *printer) query(q *Select) {
	for i, table := range q.With {
		p.print(either(i == 0, "WITH ", ", "), QuoteName(table.Name))
		p.printIf(table.Columns != nil, " (", table.Columns, ")")
		p.print(" AS (", table.Query, either(i == len(q.With)-1, ") ", ")"))
	}
	p.print(either(q.Distinct, "SELECT DISTINCT ", "SELECT "))
	printList(p, q.Items, func(item SelectItem) {
		p.print(item.Expr)
		p.alias(item.Alias, nil)
	})
	p.printIf(q.From != nil, " FROM ", q.From)
	if q.Window != nil {
		p.window(q.Window)
	}
	p.printIf(q.Where != nil, " WHERE ", q.Where)
	p.printIf(len(q.GroupBy) > 0, " GROUP BY ", q.GroupBy)
	p.printIf(len(q.PartitionBy) > 0, " PARTITION BY ", q.PartitionBy)
	p.printIf(q.Having != nil, " HAVING ", q.Having)
	for _, union := range q.Unions {
		p.print(either(union.All, " UNION ALL ", " UNION "), union.Query)
	}
	p.printIf(len(q.OrderBy) > 0, " ORDER BY ", q.OrderBy)
	p.printIf(q.Emit != EmitNone, " EMIT ", q.Emit)
	p.printIf(q.Limit != nil, " LIMIT ", q.Limit)
	p.printIf(q.Offset != nil, " OFFSET ", q.Offset)
}

func (p *printer) window(w *Window) {
	p.print(" WINDOW ", w.Kind, either(w.Kind == Session, " (", " (SIZE "), w.Size)
	p.printIf(w.Kind == Hopping, ", ADVANCE BY ", w.Advance)
	p.printIf(w.Retention != nil, ", RETENTION ", w.Retention)
	p.printIf(w.Grace != nil, ", GRACE PERIOD ", w.Grace)
	p.printIf(w.TimeZone != "", ", TIME ZONE ", QuoteString(w.TimeZone))
	p.print(")")
}

func (p *printer) orderItem(item OrderItem) {
	p.print(item.Expr)
	p.printIf(item.Desc, " DESC")
	p.printIf(item.NullsFirst != item.Desc, either(item.NullsFirst, " NULLS FIRST", " NULLS LAST"))
}

func (p *printer) relation(r Relation) {
	switch r := r.(type) {
	case *TableRef:
		p.qualified(r.Schema, r.Name)
		p.alias(r.Alias, nil)
	case *SubqueryRef:
		p.print("(", r.Query, ")")
		p.alias(r.Alias, r.Columns)
	case *FunctionRef:
		p.print(r.Call)
		p.alias(r.Alias, r.Columns)
	case *Join:
		p.join(r)
	}
}

func (p *printer) join(j *Join) {
	p.print(j.Left, " ", j.Kind, " JOIN ")
	if _, nested := j.Right.(*Join); nested {
		p.print("(", j.Right, ")")
	} else {
		p.print(j.Right)
	}
	if w := j.Within; w != nil {
		if w.Before == w.After {
			p.print(" WITHIN ", w.Before)
		} else {
			p.print(" WITHIN (", w.Before, ", ", w.After, ")")
		}
		p.printIf(w.Grace != nil, " GRACE PERIOD ", w.Grace)
	}
	if len(j.Using) > 0 {
		p.print(" USING")
		p.alias("", j.Using)
		return
	}
	p.printIf(j.On != nil, " ON ", j.On)
}

func (p *printer) alias(name string, columns []string) {
	p.printIf(name != "", " AS ", QuoteName(name))
	p.printIf(len(columns) > 0, " (", columns, ")")
}
