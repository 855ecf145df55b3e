package incremental

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/testtier"
)

const modelKeys = 8

// commit writes or deletes one key. Its index in the log is the transaction's ID, and the version of the row.
type commit struct {
	key                 int
	isDelete, isVisible bool
}

// event is a record in the topic.
type event struct {
	key, version     int
	isDelete, isRead bool
}

// model is a database with one table, a task that streams it, and Kafka. A commit is in the log, and can be streamed,
// before it becomes visible.
type model struct {
	*rand.Rand
	// reorders is true if commits become visible in another order than that of the log.
	reorders bool
	log      []commit

	scheduler *Scheduler[int]
	position  int
	batch     []event

	topic          []event
	storedPosition int
	storedHeader   Header
	storedTables   map[string]Table
}

func (m *model) write() {
	key := m.IntN(modelKeys)
	// A transaction keeps the lock of its row until it is visible.
	if !slices.ContainsFunc(m.log, func(c commit) bool { return c.key == key && !c.isVisible }) {
		m.log = append(m.log, commit{key: key, isDelete: m.IntN(4) == 0})
	}
}

func (m *model) invisible() (ids []int) {
	for id, c := range m.log {
		if !c.isVisible {
			ids = append(ids, id)
		}
	}
	return ids
}

func (m *model) reveal() {
	if ids := m.invisible(); len(ids) > 0 && m.reorders {
		m.log[ids[m.IntN(len(ids))]].isVisible = true
	} else if len(ids) > 0 {
		m.log[ids[0]].isVisible = true
	}
}

// rows returns the version of each visible row.
func (m *model) rows() map[int]int {
	rows := map[int]int{}
	for id, c := range m.log {
		if c.isVisible && c.isDelete {
			delete(rows, c.key)
		} else if c.isVisible {
			rows[c.key] = id
		}
	}
	return rows
}

func (m *model) stream() {
	if id := m.position; id < len(m.log) {
		m.scheduler.Begin(id)
		m.batch = append(m.batch, event{key: m.log[id].key, version: id, isDelete: m.log[id].isDelete})
		m.position++
	}
}

func (m *model) step() {
	job, ok := m.scheduler.Next(time.Time{})
	if !ok {
		return
	}
	if job.IsFirst {
		m.scheduler.Await(m.invisible()...)
	}
	view := slices.Clone(m.log)
	includes := func(id int) bool { return id < len(view) && view[id].isVisible }
	switch {
	case m.IntN(10) == 0:
		m.scheduler.Fail(errors.New("the connection has failed"), time.Time{}, time.Time{}, 0)
	case m.scheduler.Accepts(includes):
		chunk := m.read(job.Cursor)
		chunk.Includes, chunk.IsReached = includes, func() bool { return m.position >= len(view) }
		m.scheduler.Hold(chunk)
	default:
		m.scheduler.Postpone(time.Time{})
	}
}

func (m *model) read(cursor string) *Chunk[int] {
	const chunkSize = 2
	first, _ := strconv.Atoi(cursor)
	var events []event
	chunk, rows := &Chunk[int]{Emit: func() { m.batch = append(m.batch, events...) }}, m.rows()
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		if key >= first && len(events) == chunkSize {
			chunk.Cursor = strconv.Itoa(key)
			break
		} else if key >= first {
			events = append(events, event{key: key, version: rows[key], isRead: true})
		}
	}
	return chunk
}

func (m *model) flush() {
	m.topic, m.batch, m.storedPosition = append(m.topic, m.batch...), nil, m.position
	var changes map[string]*Table
	m.storedHeader, changes = m.scheduler.TakeChanges()
	for name, t := range changes {
		m.storedTables[name] = *t
	}
}

// restart starts a task, which finds that the table has been added to its settings.
func (m *model) restart() {
	m.scheduler = &Scheduler[int]{Plan: NewPlan(m.storedHeader, m.storedTables)}
	m.position, m.batch = m.storedPosition, nil
	m.scheduler.Observe(Survey{Selection: "after", Tables: []Fact{{Name: "t", Identity: "1", WantsRows: true}}})
}

func (m *model) run() {
	for range 4 * modelKeys {
		m.write()
		m.reveal()
	}
	m.write()
	m.storedPosition = len(m.log) // The stream lacks the earlier commits, although some are not visible yet.
	m.restart()
	actions := []func(){
		m.write, m.write, m.reveal, m.reveal, m.stream, m.stream, m.stream, m.step, m.step, m.step, m.flush,
	}
	rare := []func(){m.restart, func() { m.scheduler.Pause() }, func() { m.scheduler.Resume() }}
	for range m.IntN(120) {
		if m.IntN(15) == 0 {
			rare[m.IntN(len(rare))]()
		}
		actions[m.IntN(len(actions))]()
	}
	m.scheduler.Resume()
	for range 1000 {
		m.reveal()
		m.stream()
		m.step()
	}
	m.flush()
}

func (m *model) check() error {
	copied, latest, isRead := map[int]int{}, map[int]int{}, map[int]bool{}
	for _, e := range m.topic {
		previous, hasPrevious := latest[e.key]
		switch {
		case e.isRead && isRead[e.key]:
			return fmt.Errorf("the key %d is read twice", e.key)
		case hasPrevious && e.version < previous && (e.isRead || !m.reorders):
			return fmt.Errorf("%+v follows the version %d", e, previous)
		}
		copied[e.key], latest[e.key], isRead[e.key] = e.version, e.version, isRead[e.key] || e.isRead
		if e.isDelete {
			delete(copied, e.key)
		}
	}
	if !maps.Equal(copied, m.rows()) || m.scheduler.Pending() > 0 {
		return fmt.Errorf("the copy is %v with %d pending snapshots, want %v", copied, m.scheduler.Pending(), m.rows())
	}
	return nil
}

func TestEventsAddUpToTheTableUnderWritesAndCrashes(t *testing.T) {
	for seed := range uint64(testtier.Pick(1000, 20_000)) {
		m := &model{
			Rand: rand.New(rand.NewPCG(seed, 0)), reorders: seed%2 == 0,
			storedHeader: Header{Selection: "before"}, storedTables: map[string]Table{},
		}
		m.run()
		if err := m.check(); err != nil {
			t.Fatalf("seed %d: %v\nlog: %v\ntopic: %v", seed, err, m.log, m.topic)
		}
	}
}
