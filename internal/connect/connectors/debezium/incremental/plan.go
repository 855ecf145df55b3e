package incremental

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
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
	// mayReread holds Fact.mayReread for the streamed tables.
	mayReread map[string]bool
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
	// Version is that of the latest Fact.
	Version string `json:"version,omitempty"`
	// HasGap is true if the stream may have missed changes. A snapshot cannot repair the missed deletes, so only an
	// operator clears it.
	HasGap bool `json:"has_gap,omitempty"`
	// ReadAt is Chunk.Position of the first chunk of the latest snapshot of all rows, or 0.
	ReadAt uint64 `json:"read_at,omitempty"`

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

// idle returns the table without its pending snapshot.
func (t Table) idle() Table {
	return Table{Identity: t.Identity, Version: t.Version, HasGap: t.HasGap, ReadAt: t.ReadAt}
}

// Drift says how the rows of a table have changed without events.
type Drift uint8

const (
	// StaleRows means that rows have appeared or have other values. A snapshot repairs that.
	StaleRows Drift = 1 << iota
	// Gap means that keys may have disappeared, or that the damage is unknown. It needs an operator.
	Gap
)

// WithKeys completes the drift of a table from the names of its old and its new key columns.
func (d Drift) WithKeys(old, current []string) Drift {
	switch {
	case len(old) == 0 && d != 0: // A consumer could not match the rows of a snapshot with the earlier events.
		return Gap
	case len(old) > 0 && !slices.Equal(old, current): // The old keys get no delete events.
		return d | Gap
	}
	return d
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
	// IsPartial is true if the tables that are not listed are unchanged.
	IsPartial bool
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
	// IsOutbox is true if each row becomes a message, and LacksKey if the events have no key. A consumer cannot
	// recognize a repeated row of such a table, so the table gets a gap instead of an automatic snapshot.
	IsOutbox, LacksKey bool
	// Version is an opaque description of the table. The connector compares it with the stored one to compute Drift.
	// Drift is ignored if Identity has changed.
	Version string
	Drift   Drift
}

// mayReread reports whether an automatic snapshot may repeat the rows of the table.
func (f Fact) mayReread() bool { return f.WantsRows && !f.IsOutbox && !f.LacksKey }

// NewPlan returns the plan with the stored state.
func NewPlan(header Header, tables map[string]Table) *Plan {
	p := &Plan{
		header: header, taken: header, tables: map[string]*entry{}, mayReread: map[string]bool{},
		changed: map[string]bool{},
	}
	for name, t := range tables {
		p.tables[name], p.counter = &entry{Table: t}, max(p.counter, t.Turn, t.AbsentSince)
		if t.Turn > 0 {
			p.queue = append(p.queue, name)
		}
	}
	sorts.SortFunc(p.queue, func(a, b string) int { return cmp.Compare(tables[a].Turn, tables[b].Turn) })
	return p
}

// StartOver replaces the tables when a snapshot of all tables starts, or would start if the settings asked for one.
// Gaps and the requests of users remain. Call MarkGaps afterwards if the stream has skipped changes.
func (p *Plan) StartOver(s Survey) {
	previous := p.tables
	p.header.Selection, p.queue, p.tables = s.Selection, nil, map[string]*entry{}
	clear(p.mayReread)
	for name := range previous {
		p.changed[name] = true
	}
	for _, f := range s.Tables {
		old := cmp.Or(previous[f.Name], new(entry))
		t := Table{Identity: f.Identity, Version: f.Version, HasGap: old.HasGap}
		if old.Turn > 0 && !old.IsAutomatic {
			t.Turn, t.Condition, t.Earlier = p.next(), old.Condition, old.Earlier
		}
		if f.Identity != "" {
			p.mayReread[f.Name] = f.mayReread()
			p.put(f.Name, t)
		} else if f.WantsRows {
			p.putAbsent(f.Name)
		}
	}
}

// MarkGaps records that the stream has missed changes of all tables.
func (p *Plan) MarkGaps() {
	for _, name := range p.Streamed() {
		p.AddDrift(name, Gap)
	}
}

// ContinueAt repeats the snapshots that began after the position at which the stream continues. It must follow Observe.
//
// A crash can store the progress of a snapshot without the position of the stream. The stream then repeats changes that
// are older than the emitted rows. If a statement has changed these rows without events, no later event corrects them.
func (p *Plan) ContinueAt(position uint64) {
	for _, name := range p.names(func(e *entry) bool { return e.ReadAt > position }) {
		p.AddDrift(name, StaleRows)
	}
}

// AddDrift schedules a snapshot of a table with stale rows, and records its gap. Stale rows also count as a gap if the
// table must not be read again. It ignores a table that is not streamed.
func (p *Plan) AddDrift(name string, drift Drift) {
	old := p.tables[name]
	if drift == 0 || old == nil || old.Identity == "" {
		return
	}
	if drift&Gap != 0 || !p.mayReread[name] {
		old.HasGap, p.changed[name] = true, true
	}
	if drift&StaleRows != 0 && p.mayReread[name] {
		t := old.idle()
		// A user who has set a condition has not asked for all rows.
		t.Turn, t.IsAutomatic = p.next(), old.Turn == 0 || old.IsAutomatic || old.Condition != ""
		p.put(name, t)
	}
}

// Observe updates the plan from a description of the captured tables. It schedules a snapshot of a table whose rows the
// stream may lack, because the table is new to the stream or because some of its changes may have been missed.
//
// The first Survey of a plan schedules no snapshot, and only records the tables. The stored offset then comes from a
// program that has kept no plan, so the tables are not known to be new.
func (p *Plan) Observe(s Survey) {
	isFirst, hasSameSelection := p.header.Selection == "", p.header.Selection == s.Selection
	p.header.Selection = s.Selection
	isListed := map[string]bool{}
	for _, f := range s.Tables {
		isListed[f.Name] = true
		if f.Identity != "" {
			p.observeStreamed(f, isFirst || hasSameSelection && f.IsOriginal)
		} else if isFirst && f.WantsRows || p.Table(f.Name).Identity != "" {
			p.putAbsent(f.Name)
		}
	}
	if !s.IsPartial {
		for _, name := range p.Streamed() {
			if !isListed[name] {
				p.putAbsent(name)
			}
		}
	}
	if len(p.tables)-len(p.mayReread) > maxAbsent { // The difference counts the absent tables.
		p.forgetAbsent()
	}
}

// observeStreamed records a streamed table. isComplete is true if the table needs no snapshot in case that it is new.
func (p *Plan) observeStreamed(f Fact, isComplete bool) {
	old := p.tables[f.Name]
	p.mayReread[f.Name] = f.mayReread()
	if old != nil && old.Identity == f.Identity {
		if old.Version != f.Version {
			old.Version, p.changed[f.Name] = f.Version, true
		}
		if f.IsOutbox && old.IsAutomatic { // The snapshot is older than the setting.
			old.HasGap = true
			p.finish(f.Name)
		}
		p.AddDrift(f.Name, f.Drift)
		return
	}
	t := Table{Identity: f.Identity, Version: f.Version, HasGap: old != nil}
	switch {
	case !f.WantsRows || isComplete:
	case f.IsOutbox || f.LacksKey && old != nil: // The first snapshot without a key fails unless the table is empty.
		t.HasGap = true
	default:
		t.Turn, t.IsAutomatic = p.next(), true
	}
	p.put(f.Name, t)
}

func (p *Plan) putAbsent(name string) {
	delete(p.mayReread, name)
	p.put(name, Table{AbsentSince: p.next()})
}

func (p *Plan) forgetAbsent() {
	absent := p.names(func(e *entry) bool { return e.Identity == "" })
	sorts.SortFunc(absent, func(a, b string) int {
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
	t := old.idle()
	t.HasGap, t.Condition = old.HasGap && condition != "", condition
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

// Stop cancels the snapshot of a streamed table. It also clears Table.HasGap, which is how an operator acknowledges
// that changes may have been missed.
func (p *Plan) Stop(name string) {
	if old := p.tables[name]; old.Turn > 0 || old.HasGap {
		p.put(name, Table{Identity: old.Identity, Version: old.Version})
	}
}

// StopAll cancels all pending snapshots. Unlike Stop, it leaves Table.HasGap set, so Gaps still lists the tables that
// may have missed changes.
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

// Table returns the state of a table. Its Identity is empty if it is not streamed.
func (p *Plan) Table(name string) Table {
	if e := p.tables[name]; e != nil {
		return e.Table
	}
	return Table{}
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
	sorts.Sort(names)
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
	sorts.Sort(names)
	return names
}

func (p *Plan) next() int64 {
	p.counter++
	return p.counter
}

func (p *Plan) finish(name string) { p.put(name, p.tables[name].idle()) }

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
