package incremental

import (
	"slices"
	"time"
)

// restFactor is the time for which no job runs after a failure, as a multiple of the time that the failure took. The
// stream does not advance during a job, so failing snapshots would otherwise stop it.
const restFactor = 9

// Scheduler runs the snapshots of a Plan one at a time, and places their chunks in the stream. T identifies a
// transaction.
//
// The owner calls Begin before it emits anything of a transaction. Between transactions, it calls Next. For each job,
// it takes a view, and calls Hold with the chunk if Accepts is true. Otherwise it calls Postpone or Fail.
type Scheduler[T any] struct {
	*Plan
	// name and turn identify the active snapshot. turn is 0 if there is none.
	name string
	turn int64
	// awaited holds the transactions that the next view must include.
	awaited []T
	held    *Chunk[T]
	// No job is due before restUntil.
	restUntil time.Time
}

// Job asks for the next chunk of a table.
type Job struct {
	Name string
	Table
	// IsFirst is true if the Scheduler has not followed the stream for this table. The owner must then call Await.
	IsFirst bool
}

// Chunk holds rows from one view, which is the state of the database that one consistent read has seen.
type Chunk[T any] struct {
	// Includes reports whether the view includes a transaction. If that is uncertain, it must return false.
	Includes func(T) bool
	// IsReached reports whether the stream has reached the position that the database's log had when the rows were
	// read.
	IsReached func() bool
	// Position returns the position of the stream, for Plan.ContinueAt. It is nil if the stream has the statements that
	// change rows without events, because repeating such a statement schedules its snapshot again.
	Position func() uint64
	// Emit adds the events of the rows to the stream.
	Emit func()
	Rows int
	// Cursor says where the next chunk starts. It is empty after the last chunk.
	Cursor string
}

// Begin emits the held chunk if it must precede a transaction.
func (s *Scheduler[T]) Begin(transaction T) {
	s.expire()
	if s.held != nil && !s.held.Includes(transaction) {
		s.emit()
	}
	if s.turn != 0 && s.held == nil {
		s.awaited = append(s.awaited, transaction)
	}
}

// Next emits the held chunk if the stream has reached it. Otherwise it returns a job if one is due. It never does both,
// so that the owner can end its batch after each chunk.
func (s *Scheduler[T]) Next(now time.Time) (_ Job, ok bool) {
	s.expire()
	if s.held != nil {
		if s.held.IsReached() {
			s.emit()
		}
		return Job{}, false
	}
	name, ok := s.due(now)
	if !ok {
		return Job{}, false
	}
	job := Job{Name: name, Table: s.tables[name].Table, IsFirst: s.turn == 0}
	s.name, s.turn = name, job.Turn
	return job, true
}

// HasWork reports whether Next would emit a chunk or return a job.
func (s *Scheduler[T]) HasWork(now time.Time) bool {
	s.expire()
	if s.held != nil {
		return s.held.IsReached()
	}
	_, ok := s.due(now)
	return ok
}

// IsHolding reports whether a chunk waits for the stream.
func (s *Scheduler[T]) IsHolding() bool { return s.held != nil }

// Active returns the snapshot that is in progress, if there is one.
func (s *Scheduler[T]) Active() (name string, rows int64, ok bool) {
	s.expire()
	if s.turn == 0 {
		return "", 0, false
	}
	return s.name, s.tables[s.name].Rows, true
}

// Await adds transactions that each view must include. For a job with IsFirst, these are all transactions that may have
// changed the table and that readers may not see yet. The stream has delivered some of them. It will never deliver
// others, if they wrote before the table was added to it.
func (s *Scheduler[T]) Await(transactions ...T) { s.awaited = append(s.awaited, transactions...) }

// Accepts reports whether a view is new enough. It may be called repeatedly, with newer views.
func (s *Scheduler[T]) Accepts(includes func(T) bool) bool {
	s.awaited = slices.DeleteFunc(s.awaited, includes)
	return len(s.awaited) == 0
}

// Hold completes a job with a chunk from an accepted view.
func (s *Scheduler[T]) Hold(chunk *Chunk[T]) { s.held, s.tables[s.name].failure = chunk, nil }

// Postpone ends a job for which no view was new enough.
func (s *Scheduler[T]) Postpone(until time.Time) { s.tables[s.name].retryAt = until }

// Fail ends a job that has run from start to end. The other tables take their turns before the retry.
func (s *Scheduler[T]) Fail(err error, start, end time.Time, retryDelay time.Duration) {
	s.tables[s.name].failure, s.tables[s.name].retryAt = err, end.Add(retryDelay)
	s.restUntil = end.Add(restFactor * end.Sub(start))
	s.queue = append(slices.DeleteFunc(s.queue, func(name string) bool { return name == s.name }), s.name)
	s.deactivate()
}

func (s *Scheduler[T]) due(now time.Time) (name string, ok bool) {
	isDue := func(name string) bool { return !now.Before(s.tables[name].retryAt) && !now.Before(s.restUntil) }
	if s.turn != 0 {
		return s.name, isDue(s.name)
	}
	if i := slices.IndexFunc(s.queue, isDue); i >= 0 && !s.header.IsPaused {
		return s.queue[i], true
	}
	return "", false
}

func (s *Scheduler[T]) emit() {
	chunk, t := s.held, s.tables[s.name]
	chunk.Emit()
	if chunk.Position != nil && t.Cursor == "" && t.Condition == "" {
		t.ReadAt = chunk.Position()
	}
	s.held, s.changed[s.name] = nil, true
	t.Cursor, t.Rows = chunk.Cursor, t.Rows+int64(chunk.Rows)
	if chunk.Cursor == "" {
		s.finish(s.name)
		s.deactivate()
	}
}

// expire drops the active snapshot with its chunk if the plan has paused, stopped or replaced it.
func (s *Scheduler[T]) expire() {
	if s.turn == 0 {
		return
	}
	if t := s.tables[s.name]; s.header.IsPaused || t == nil || t.Turn != s.turn {
		s.deactivate()
	}
}

func (s *Scheduler[T]) deactivate() { s.turn, s.awaited, s.held = 0, nil, nil }
