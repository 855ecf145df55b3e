package incremental

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// maxAbsent limits the tables that a Plan remembers although they are not streamed any more.
	maxAbsent = 1000
	// MaxConditionBytes limits the condition of a snapshot.
	MaxConditionBytes = 16 << 10
)

// Plan holds the tables whose rows a connector has delivered, and its pending snapshots. The owner must store the
// result of TakeChanges together with the events and the position of the stream.
type Plan struct {
	header Header
	tables map[string]*entry
	// queue lists the tables with a pending snapshot, in the order of their turns. A failure moves a table to the end.
	queue []string
	// counter is at least the highest Turn and AbsentSince.
	counter int64
	// changed holds the tables that have changed since TakeChanges, and taken is the header at that time.
	changed map[string]bool
	taken   Header
}

// Header is the stored state that does not belong to one table.
type Header struct {
	// Selection is that of the latest Survey. It is empty before the first one.
	Selection string `json:"selection"`
	IsPaused  bool   `json:"paused,omitempty"`
}

// Table is the stored state of one table.
type Table struct {
	// Identity is that of the latest Fact. It is empty while the table is not streamed, and AbsentSince then orders it.
	Identity    string `json:"identity"`
	AbsentSince int64  `json:"absent_since,omitempty"`
	// HasGap is true if the stream may have missed changes. A snapshot cannot repair the missed deletes, so only an
	// operator clears it.
	HasGap bool `json:"has_gap,omitempty"`

	// Turn is positive while a snapshot is pending. It is unique, and lower turns run first.
	Turn int64 `json:"turn,omitempty"`
	// IsAutomatic is true if no user has asked for the snapshot.
	IsAutomatic bool `json:"automatic,omitempty"`
	// Condition selects the rows. It is empty for all rows.
	Condition string `json:"condition,omitempty"`
	// Earlier is the part of Condition that precedes the latest request.
	Earlier string `json:"earlier_condition,omitempty"`
	// Cursor is that of the latest emitted Chunk, and Rows counts the emitted rows.
	Cursor string `json:"cursor,omitempty"`
	Rows   int64  `json:"rows,omitempty"`
}

type entry struct {
	Table
	// failure is the error of the latest attempt to read a chunk, or nil.
	failure error
	retryAt time.Time
}

// ConditionError says that a condition is invalid, so that a retry cannot succeed.
type ConditionError struct{ Err error }

// Error implements error.
func (e *ConditionError) Error() string { return e.Err.Error() }

// Survey describes the captured tables at one time.
type Survey struct {
	// Selection changes whenever a setting changes that decides which tables are streamed. It must not be empty.
	Selection string
	Tables    []Fact
}

// Fact describes a captured table.
type Fact struct {
	Name string
	// Identity is empty if the stream lacks changes of the table. It differs from an earlier value if the stream may
	// have lacked some in between, for example because another table has taken the name.
	Identity string
	// IsOriginal is true if the table has had its name since it was created. If the selection has not changed since
	// then, the stream contains all its rows.
	IsOriginal bool
	// WantsRows is true if the settings ask for the existing rows of the table.
	WantsRows bool
}

// NewPlan returns the plan with the stored state.
func NewPlan(header Header, tables map[string]Table) *Plan {
	p := &Plan{header: header, taken: header, tables: map[string]*entry{}, changed: map[string]bool{}}
	for name, t := range tables {
		p.tables[name], p.counter = &entry{Table: t}, max(p.counter, t.Turn, t.AbsentSince)
		if t.Turn > 0 {
			p.queue = append(p.queue, name)
		}
	}
	slices.SortFunc(p.queue, func(a, b string) int { return cmp.Compare(tables[a].Turn, tables[b].Turn) })
	return p
}

// StartOver replaces the tables when the stream starts at a new position, after a snapshot of all tables if the
// settings ask for one. Gaps remain. Call MarkGaps afterwards if the connector has delivered events before.
func (p *Plan) StartOver(s Survey) {
	gaps := p.Gaps()
	p.header, p.queue = Header{Selection: s.Selection}, nil
	for name := range p.tables {
		delete(p.tables, name)
		p.changed[name] = true
	}
	for _, f := range s.Tables {
		if f.Identity != "" {
			_, hasGap := slices.BinarySearch(gaps, f.Name)
			p.put(f.Name, Table{Identity: f.Identity, HasGap: hasGap})
		} else if f.WantsRows {
			p.put(f.Name, Table{AbsentSince: p.next()})
		}
	}
}

// MarkGaps records that the stream has missed changes of all tables.
func (p *Plan) MarkGaps() {
	for _, name := range p.Streamed() {
		p.tables[name].HasGap, p.changed[name] = true, true
	}
}

// Observe schedules a snapshot of each table that has been added to the stream, or whose stream has had a gap. The
// first survey only records the tables, because the offset then comes from a program that has kept no plan.
func (p *Plan) Observe(s Survey) {
	isFirst, hasSameSelection := p.header.Selection == "", p.header.Selection == s.Selection
	p.header.Selection = s.Selection
	isStreamed := map[string]bool{}
	for _, f := range s.Tables {
		old := p.tables[f.Name]
		isStreamed[f.Name] = f.Identity != ""
		if isFirst && f.Identity == "" && f.WantsRows {
			p.put(f.Name, Table{AbsentSince: p.next()})
		}
		if f.Identity == "" || old != nil && old.Identity == f.Identity {
			continue
		}
		t := Table{Identity: f.Identity, HasGap: old != nil}
		if isComplete := isFirst || hasSameSelection && f.IsOriginal; f.WantsRows && !isComplete {
			t.Turn, t.IsAutomatic = p.next(), true
		}
		p.put(f.Name, t)
	}
	for _, name := range p.Streamed() {
		if !isStreamed[name] {
			p.put(name, Table{AbsentSince: p.next()})
		}
	}
	p.forgetAbsent()
}

func (p *Plan) forgetAbsent() {
	absent := p.names(func(e *entry) bool { return e.Identity == "" })
	slices.SortFunc(absent, func(a, b string) int {
		return cmp.Compare(p.tables[a].AbsentSince, p.tables[b].AbsentSince)
	})
	for _, name := range absent[:max(0, len(absent)-maxAbsent)] {
		delete(p.tables, name)
		p.changed[name] = true
	}
}

// Request schedules a snapshot of the rows of a streamed table that match an SQL condition. If one is pending, it
// starts again and reads the rows of both. An empty condition selects all rows, and acknowledges a gap. After a
// ConditionError, the request replaces the previous one.
func (p *Plan) Request(name, condition string) error {
	old := p.tables[name]
	t := Table{Identity: old.Identity, HasGap: old.HasGap && condition != "", Condition: condition}
	kept := old.Condition
	if _, ok := errors.AsType[*ConditionError](old.failure); ok {
		kept = old.Earlier
	}
	switch {
	case old.Turn == 0 || condition == "":
	case old.Condition == "":
		t.Condition, t.IsAutomatic = "", old.IsAutomatic
	case kept != "" && kept != condition:
		t.Condition, t.Earlier = "("+kept+") OR ("+condition+")", kept
	}
	if len(t.Condition) > MaxConditionBytes {
		return fmt.Errorf("the pending conditions for %s have more than %d bytes. Wait until its snapshot has ended",
			name, MaxConditionBytes)
	}
	t.Turn = p.next()
	p.put(name, t)
	return nil
}

// Stop cancels the snapshot of a streamed table, and acknowledges its gap.
func (p *Plan) Stop(name string) {
	if old := p.tables[name]; old.Turn > 0 || old.HasGap {
		p.put(name, Table{Identity: old.Identity})
	}
}

// StopAll cancels all snapshots. It acknowledges no gap.
func (p *Plan) StopAll() {
	for len(p.queue) > 0 {
		p.finish(p.queue[0])
	}
}

// Pause keeps all snapshots from running until Resume.
func (p *Plan) Pause() { p.header.IsPaused = true }

// Resume undoes Pause.
func (p *Plan) Resume() { p.header.IsPaused = false }

// Header returns the current header.
func (p *Plan) Header() Header { return p.header }

// Identity returns the identity of a table in the latest survey, or "" if it is not streamed.
func (p *Plan) Identity(name string) string {
	if e := p.tables[name]; e != nil {
		return e.Identity
	}
	return ""
}

// Streamed returns the sorted names of the streamed tables.
func (p *Plan) Streamed() []string { return p.names(func(e *entry) bool { return e.Identity != "" }) }

// Gaps returns the sorted names of the tables that have a gap.
func (p *Plan) Gaps() []string { return p.names(func(e *entry) bool { return e.HasGap }) }

// Pending returns the number of pending snapshots.
func (p *Plan) Pending() int { return len(p.queue) }

// Failures returns the tables whose latest chunk has failed in sorted order, and the error of the first.
func (p *Plan) Failures() (names []string, first string) {
	for _, name := range p.queue {
		if p.tables[name].failure != nil {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil, ""
	}
	slices.Sort(names)
	return names, p.tables[names[0]].failure.Error()
}

// HasChanges reports whether the plan has changed since TakeChanges.
func (p *Plan) HasChanges() bool { return len(p.changed) > 0 || p.header != p.taken }

// TakeChanges returns the header, and the tables that have changed since the last call. A nil table is deleted.
func (p *Plan) TakeChanges() (Header, map[string]*Table) {
	tables := make(map[string]*Table, len(p.changed))
	for name := range p.changed {
		tables[name] = nil
		if e := p.tables[name]; e != nil {
			tables[name] = new(e.Table)
		}
	}
	clear(p.changed)
	p.taken = p.header
	return p.header, tables
}

func (p *Plan) names(selects func(*entry) bool) (names []string) {
	for name, e := range p.tables {
		if selects(e) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (p *Plan) next() int64 {
	p.counter++
	return p.counter
}

func (p *Plan) finish(name string) {
	p.put(name, Table{Identity: p.tables[name].Identity, HasGap: p.tables[name].HasGap})
}

// put replaces a table. If it has a turn, that must be the highest one.
func (p *Plan) put(name string, t Table) {
	if old := p.tables[name]; old != nil && old.Turn > 0 {
		i := slices.Index(p.queue, name)
		p.queue = slices.Delete(p.queue, i, i+1)
	}
	if t.Turn > 0 {
		p.queue = append(p.queue, name)
	}
	p.tables[name], p.changed[name] = &entry{Table: t}, true
}
