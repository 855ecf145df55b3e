package jdbc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
)

// source reads its inputs in turn, each to the end of its query.
type source struct {
	link
	*sourceConfig
	task *connect.SourceTask
	// inputs holds the tables of this task, or the query. It keeps the position of a table that has disappeared.
	inputs map[tableName]*input
	// active lists the inputs that exist.
	active   []*input
	nextList time.Time
	// scan is the query in progress, or nil.
	scan *scan
}

// input is a table, or the query of the settings. In the latter case, the table is empty.
type input struct {
	table tableName
	// idColumn and timestampColumns are empty if the mode does not use them.
	idColumn         string
	timestampColumns []string
	// position is the last offset that Poll has returned.
	position position
	nextPoll time.Time
	schema   *connect.Schema
}

// position is the place of a row in the order in which its input is read.
type position struct {
	timestamp time.Time
	id        int64
}

func (in *input) String() string {
	if in.table.name == "" {
		return "the query"
	}
	return "the table " + in.table.String()
}

// partition returns the key of the input's offset.
func (in *input) partition() map[string]any {
	if in.table.name == "" {
		return map[string]any{"query": "query"}
	}
	return map[string]any{"protocol": "1", "table": in.table.String()}
}

func newSource(v vendor, config *connect.Config) (connect.Source, error) {
	db, dbErr := newDatabase(v, config)
	c, err := newSourceConfig(v, config)
	if err := errors.Join(dbErr, err); err != nil {
		return nil, err
	}
	return &source{link: link{db: db, maxIdle: maxSourceIdle}, sourceConfig: c, inputs: map[tableName]*input{}}, nil
}

// Warnings implements connect.Warner. The harmful default stays, because another one would change the schemas.
func (s *source) Warnings() []string {
	if s.hasChosenGranularity {
		return nil
	}
	hint := "cast the columns to text in a query or a view"
	if s.vendor == confluent {
		hint = "set timestamp.granularity to micros_long. To accept it, set that to connect_logical"
	}
	return []string{"timestamps are cut off after the milliseconds. To keep their microseconds, " + hint}
}

// Open implements connect.Source.
func (s *source) Open(ctx context.Context, task *connect.SourceTask) error {
	s.task = task
	return s.listInputs(ctx)
}

// Poll implements connect.Source.
func (s *source) Poll(ctx context.Context) (connect.Batch, error) {
	for {
		if s.scan == nil {
			if err := s.startScan(ctx); err != nil {
				return connect.Batch{}, err
			}
		}
		in, isFirstScan := s.scan.input, s.scan.nextPoll.IsZero()
		batch, err := s.readBatch(ctx)
		if err != nil {
			s.endScan()
			return connect.Batch{}, s.fail(fmt.Errorf("cannot read %s: %w", in, err))
		}
		// With startsNow, the first offset is stored even without rows. Otherwise a restart would skip to a later time.
		if len(batch.Records) > 0 || s.startsNow && isFirstScan {
			return batch, nil
		}
	}
}

// Close implements connect.Source.
func (s *source) Close() error {
	s.endScan()
	return s.link.Close()
}

// nextInput waits until an input is due.
func (s *source) nextInput(ctx context.Context) (*input, error) {
	for {
		if time.Now().After(s.nextList) {
			if err := s.listInputs(ctx); err != nil {
				return nil, s.fail(err)
			}
		}
		wakeUp, activity := s.nextList, "Waiting, because this task has no table to read"
		if len(s.active) > 0 {
			in := slices.MinFunc(s.active, func(a, b *input) int { return a.nextPoll.Compare(b.nextPoll) })
			if !in.nextPoll.After(time.Now()) {
				return in, nil
			}
			activity = "Waiting for the next poll of " + in.String()
			if in.nextPoll.Before(wakeUp) {
				wakeUp = in.nextPoll
			}
		}
		s.task.Monitor.SetActivity(activity)
		if err := pause.For(ctx, time.Until(wakeUp)); err != nil {
			return nil, err
		}
	}
}

// listInputs updates s.active.
func (s *source) listInputs(ctx context.Context) error {
	if err := s.open(ctx); err != nil {
		return err
	}
	tables := []tableName{{}}
	if s.query == "" {
		var err error
		if tables, err = s.listTables(ctx); err != nil {
			return err
		}
	}
	s.active = nil
	for _, table := range tables {
		if !s.task.Owns(table.String()) {
			continue
		}
		if s.inputs[table] == nil {
			in := &input{table: table}
			if err := s.prepareInput(ctx, in); err != nil {
				return fmt.Errorf("cannot read %s: %w", in, err)
			}
			s.inputs[table] = in
		}
		s.active = append(s.active, s.inputs[table])
	}
	s.nextList = time.Now().Add(s.listInterval)
	return nil
}

// listTables returns the tables of all tasks.
func (s *source) listTables(ctx context.Context) ([]tableName, error) {
	sql, args := s.db.tablesQuery(s.catalogPattern, s.schemaPattern)
	rows, err := s.queryAll(ctx, sql, args...)
	if err != nil {
		return nil, fmt.Errorf("cannot list the tables: %w", err)
	}
	byName := map[string]tableName{}
	for _, row := range rows {
		table := tableName{row[0], row[1]}
		if !slices.Contains(s.tableTypes, row[2]) || !s.selects(s.db, table) {
			continue
		}
		if other, ok := byName[table.name]; ok {
			return nil, dataErrorf("the tables %s and %s would share a topic. Select only one of them", other, table)
		}
		byName[table.name] = table
	}
	alert := ""
	if len(byName) == 0 {
		alert = "No table matches the settings. Check the lists of tables, table.types and the user's privileges."
	}
	s.task.Monitor.SetAlert("no_tables", alert)
	return sorts.SortedFunc(
		maps.Values(byName),
		func(a, b tableName) int { return strings.Compare(a.name, b.name) },
	), nil
}

// prepareInput finds the columns and the position of a new input.
func (s *source) prepareInput(ctx context.Context, in *input) (err error) {
	var columns []tableColumn
	if s.query == "" {
		if columns, err = s.describe(ctx, in.table); err != nil {
			return err
		}
	}
	if s.usesID {
		choice := s.idColumns
		if i := slices.IndexFunc(
			columns,
			func(c tableColumn) bool { return c.isAutoIncrement },
		); i >= 0 &&
			choice.all == nil {
			choice.all = []string{columns[i].name}
		}
		names, err := s.resolveColumns(in.table, choice, columns)
		if err != nil {
			return err
		}
		in.idColumn = names[0]
	}
	if s.usesTimestamp {
		if in.timestampColumns, err = s.resolveColumns(in.table, s.timestampColumns, columns); err != nil {
			return err
		}
	}
	in.position, err = s.startPosition(ctx, in)
	return err
}

// resolveColumns returns the stored names of the chosen columns of a table. There is at least one.
func (s *source) resolveColumns(table tableName, choice columnChoice, columns []tableColumn) ([]string, error) {
	if s.query != "" {
		return mapEach(choice.all, func(name string) string { return s.db.storedName(name, s.keepsCase) }), nil
	}
	names, err := choice.of(table)
	if err != nil {
		return nil, dataError{err}
	}
	if names == nil {
		return nil, dataErrorf("it has no auto-increment column. Set incrementing.column.name")
	}
	var resolved []string
	isNullable := true
	for _, name := range names {
		i := findColumn(columns, name)
		if i < 0 {
			return nil, dataErrorf("it has no column %s. Correct the column's name, or leave the table out", name)
		}
		resolved, isNullable = append(resolved, columns[i].name), isNullable && columns[i].isNullable
	}
	if isNullable && s.rejectsNullable {
		return nil, dataErrorf("%s may be null, so rows could be missed. Add NOT NULL, or set validate.non.null=false",
			strings.Join(resolved, " and "))
	}
	return resolved, nil
}

func (s *source) startPosition(ctx context.Context, in *input) (p position, err error) {
	stored := s.task.Offset(in.partition())
	if stored == nil {
		stored = s.task.Offset(
			map[string]any{"table": in.table.name},
		) // Old versions of the Java connectors wrote this.
	}
	p = s.initial
	if id, ok := stored["incrementing"].(int64); ok {
		p.id = id
	}
	if millis, ok := stored["timestamp"].(int64); ok {
		p.timestamp = time.UnixMilli(millis)
		if nanos, ok := stored["timestamp_nanos"].(int64); ok {
			p.timestamp = time.Unix(p.timestamp.Unix(), nanos)
		}
	} else if s.startsNow {
		p.timestamp, err = s.now(ctx)
	}
	return p, err
}

// offset returns the stored form of the input's position.
func (s *source) offset(in *input) connect.Offset {
	offset := map[string]any{}
	if s.usesID {
		offset["incrementing"] = in.position.id
	}
	if t := in.position.timestamp; s.usesTimestamp {
		offset["timestamp"], offset["timestamp_nanos"] = t.UnixMilli(), int64(t.Nanosecond())
	}
	return connect.Offset{Partition: in.partition(), Offset: offset}
}

// EditOffsets implements connect.OffsetEditor.
func (s *source) EditOffsets(_ context.Context, _ string, offsets []connect.Offset) error {
	for _, o := range offsets {
		for name, value := range o.Offset {
			if _, ok := value.(int64); !ok ||
				!slices.Contains([]string{"incrementing", "timestamp", "timestamp_nanos"}, name) {
				return fmt.Errorf(
					"the field %s is invalid. An offset has only the integers incrementing, timestamp and "+
						"timestamp_nanos",
					name,
				)
			}
		}
	}
	return nil
}

// now returns the time of the database's clock. MySQL returns whole seconds, so a query leaves out the current second,
// in which a column without fractions can get more rows.
func (s *source) now(ctx context.Context) (time.Time, error) {
	rows, err := s.queryAll(ctx, "SELECT CURRENT_TIMESTAMP")
	if err != nil {
		return time.Time{}, err
	}
	return parseTimestamp(rows[0][0], s.zone)
}
