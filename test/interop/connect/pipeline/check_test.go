//go:build e2e

package pipeline

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/test/harness/dataserver"
)

// item is a row of the source table.
type item struct {
	ID, Version int64
	Body, Note  string
}

// change has Debezium's code of an operation, and the new row. A delete has the old row.
type change struct {
	Op   string
	Item item
}

// event is a change that has been read from a partition.
type event struct {
	change
	partition int32
}

type table map[int64]item

// check waits until the targets have caught up, and compares them with the source.
func (p *pipeline) check() {
	journal := must.Get(query[change](p.context(), p.source,
		"SELECT jsonb_build_object('op', op, 'item', item) FROM journal ORDER BY n"))(p.t)
	want := must.Get(p.readTable(p.source))(p.t)
	p.await("the PostgreSQL target", func() error {
		got, err := p.readTable(p.mirror)
		return cmp.Or(err, compareTables(got, want))
	})
	p.await("the MySQL target", func() error {
		count := 0
		err := p.history.DB.QueryRow("SELECT count(*) FROM items WHERE __op <> 'r'").Scan(&count)
		if err == nil && count < len(journal) {
			err = fmt.Errorf("it has %d of %d changes", count, len(journal))
		}
		return err
	})
	if err := checkEvents(p.readHistory(), journal, want); err != nil {
		p.t.Errorf("MySQL: %v", err)
	}
	// The target can be equal before the topic is complete, if the last changes cancel each other.
	p.await("the topic", func() error {
		events, err := p.readTopic()
		return cmp.Or(err, checkEvents(events, journal, want))
	})
	p.t.Logf("checked %d changes and %d rows", len(journal), len(want))
}

// checkEvents returns an error unless the events are a snapshot that has each row at most once, followed by each change
// of the journal exactly once. The changes of one writer must keep their order within a partition. Applying all events
// must give the table want.
func checkEvents(events []event, journal []change, want table) error {
	missing := map[change]int{}
	for position, c := range journal {
		missing[c] = position
	}
	type lane struct{ partition, writer int64 }
	latest, got, isStreaming := map[lane]int{}, table{}, map[int32]bool{}
	for _, e := range events {
		if e.Op == "r" {
			if _, isRepeated := got[e.Item.ID]; isRepeated || isStreaming[e.partition] {
				return fmt.Errorf("the snapshot repeats %+v, or has it after a change", e)
			}
			got[e.Item.ID] = e.Item
			continue
		}
		position, ok := missing[e.change]
		if !ok {
			return fmt.Errorf("%+v is a duplicate, or was never committed", e)
		}
		// The rows of addColumn have negative IDs, and their own session.
		l := lane{int64(e.partition), max(e.Item.ID, -1) % writers}
		if position < latest[l] {
			return fmt.Errorf("%+v comes after the later change %+v", e, journal[latest[l]])
		}
		delete(missing, e.change)
		latest[l], isStreaming[e.partition] = position, true
		got[e.Item.ID] = e.Item
		if e.Op == "d" {
			delete(got, e.Item.ID)
		}
	}
	for c := range missing {
		return fmt.Errorf("%d of %d changes are missing, such as %+v", len(missing), len(journal), c)
	}
	return compareTables(got, want)
}

func compareTables(got, want table) error {
	for _, ids := range []table{want, got} {
		for id := range ids {
			if got[id] != want[id] {
				return fmt.Errorf("got %d rows, want %d; row %d is %+v, want %+v",
					len(got), len(want), id, got[id], want[id])
			}
		}
	}
	return nil
}

func (p *pipeline) readTable(server *dataserver.Postgres) (table, error) {
	items, err := query[item](p.t.Context(), server, "SELECT to_jsonb(items) FROM items")
	rows := table{}
	for _, row := range items {
		rows[row.ID] = row
	}
	return rows, err
}

func (p *pipeline) readHistory() (events []event) {
	rows := must.Get(p.history.DB.Query(
		"SELECT part, __op, id, version, body, coalesce(note, '') FROM items ORDER BY arrival"))(p.t)
	defer rows.Close()
	for rows.Next() {
		var e event
		if err := rows.Scan(&e.partition, &e.Op, &e.Item.ID, &e.Item.Version, &e.Item.Body, &e.Item.Note); err != nil {
			p.t.Fatal(err)
		}
		events = append(events, e)
	}
	return must.Get(events, rows.Err())(p.t)
}

// readTopic returns the committed events of the JSON topic.
func (p *pipeline) readTopic() (events []event, _ error) {
	cl := must.Get(kgo.NewClient(kgo.SeedBrokers(p.nodes[0].Addr())))(p.t)
	defer cl.Close()
	err := client.ScanTopic(p.context(), cl, jsonTopic, func(r *kgo.Record) error {
		if r.Value == nil {
			return nil
		}
		var value struct {
			Payload struct {
				Op            string
				Before, After *item
			}
		}
		if err := json.Unmarshal(r.Value, &value); err != nil {
			return err
		}
		v := value.Payload
		events = append(events, event{change{v.Op, *cmp.Or(v.After, v.Before)}, r.Partition})
		return nil
	})
	return events, err
}
