//go:build e2e

package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/test/harness/dataserver"
)

const (
	initialRows = 3000
	// writers is the number of concurrent sessions, whose transactions interleave in the WAL. A row belongs to the
	// writer id % writers.
	writers = 2
	// largeTransaction is several times the size of a connector's batch.
	largeTransaction = 1000
)

// sourceSchema assigns a unique number to each version of a row, and writes each change to the journal.
// jsonb_populate_record ignores the note until that column exists.
const sourceSchema = `
CREATE TABLE items (id bigint PRIMARY KEY, version bigint NOT NULL DEFAULT 1, body text NOT NULL);
ALTER TABLE items REPLICA IDENTITY FULL;
INSERT INTO items SELECT i, 1, md5(i::text) FROM generate_series(1, %[1]d) i;
UPDATE items SET body = body || '%[2]s' WHERE id > %[1]d * 2 / 3;
CREATE SEQUENCE versions START 2;
CREATE TABLE journal (n bigserial PRIMARY KEY, op text, item jsonb);
CREATE FUNCTION record_change() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	IF TG_OP = 'DELETE' THEN
		INSERT INTO journal (op, item) VALUES ('d', to_jsonb(OLD));
		RETURN OLD;
	END IF;
	NEW := jsonb_populate_record(NEW, jsonb_build_object('version', nextval('versions'), 'note', random()::text));
	INSERT INTO journal (op, item) VALUES (CASE TG_OP WHEN 'INSERT' THEN 'c' ELSE 'u' END, to_jsonb(NEW));
	RETURN NEW;
END $$;
CREATE TRIGGER record_change BEFORE INSERT OR UPDATE OR DELETE ON items FOR EACH ROW EXECUTE FUNCTION record_change();
CREATE PUBLICATION dbz_publication FOR TABLE items;
CREATE USER capture REPLICATION PASSWORD 'capture-secret';
GRANT SELECT ON items TO capture;`

// lastThird marks the initial rows at which the test blocks the snapshots.
const lastThird = " in the last third"

func (p *pipeline) createTables() {
	p.source.Exec(p.t, "postgres", fmt.Sprintf(sourceSchema, initialRows, lastThird))
	// The sink adds the columns __deleted and note. The index is not unique.
	p.history.Exec(`CREATE TABLE items (arrival BIGINT AUTO_INCREMENT, id BIGINT, version BIGINT, body TEXT,
		__op TEXT, part INT, INDEX (arrival))`)
}

// addColumn adds a column unless it exists, and writes a value to it.
func (p *pipeline) addColumn() {
	p.source.Exec(p.t, "postgres", "ALTER TABLE items ADD IF NOT EXISTS note text")
	p.source.Exec(p.t, "postgres", "INSERT INTO items (id, body) SELECT -nextval('versions'), 'after ALTER TABLE'")
}

// startLoad changes the source table until stop is called.
func (p *pipeline) startLoad() (stop func()) {
	ctx, cancel := context.WithCancel(p.t.Context())
	var running sync.WaitGroup
	for writer := range writers {
		running.Go(func() {
			for pause.For(ctx, 50*time.Millisecond) == nil {
				_ = p.write(ctx, writer) // The journal tells which transactions have survived a kill.
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// write runs random transactions in one session. It completes the current transaction when stopping ends.
func (p *pipeline) write(stopping context.Context, writer int) error {
	ctx := p.t.Context()
	conn, err := pgx.Connect(ctx, p.source.URL("postgres"))
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	for err == nil && stopping.Err() == nil {
		// The pause lets the other writer commit while this transaction is open.
		_, err = conn.Exec(ctx, fmt.Sprintf("BEGIN; %s; SAVEPOINT s; %s; %s; SELECT pg_sleep(%f); %s; %s",
			randomChange(writer), randomChange(writer), pick([]string{"RELEASE s", "ROLLBACK TO s"}),
			rand.Float64()/5, randomChange(writer), pick([]string{"COMMIT", "COMMIT", "COMMIT", "ROLLBACK"})))
	}
	return err
}

// randomChange returns a statement that changes a range of a writer's rows.
func randomChange(writer int) string {
	count := 1 + rand.IntN(5)
	if rand.IntN(100) == 0 {
		count = largeTransaction
	}
	first := (1+rand.IntN(initialRows))*writers + writer
	ids := fmt.Sprintf("SELECT generate_series(%d, %d, %d)", first, first+(count-1)*writers, writers)
	return fmt.Sprintf(pick([]string{
		"INSERT INTO items (id, body) SELECT id, md5(random()::text) FROM (%s EXCEPT SELECT id FROM items) free (id)",
		"UPDATE items SET body = md5(random()::text) WHERE id IN (%s)",
		"DELETE FROM items WHERE id IN (%s)",
	}), ids)
}

// query returns the first column of a result. It uses a new session, because the server may have been restarted.
func query[T any](ctx context.Context, server *dataserver.Postgres, sql string) ([]T, error) {
	conn, err := pgx.Connect(ctx, server.URL("postgres"))
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	rows, _ := conn.Query(ctx, sql) // CollectRows returns the error.
	return pgx.CollectRows(rows, pgx.RowTo[T])
}

func (p *pipeline) queryInt(server *dataserver.Postgres, sql string) (int64, error) {
	values, err := query[int64](p.t.Context(), server, sql)
	if len(values) == 0 {
		return 0, cmp.Or(err, pgx.ErrNoRows)
	}
	return values[0], err
}
