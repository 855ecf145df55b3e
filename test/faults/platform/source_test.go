//go:build e2e

package platform

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/test/harness/dataserver"
)

const (
	customerCount = 12
	stockCount    = 30
	// orderGap is the event time between two orders. An idle timeout may rightly close a window if the source stalls.
	// With this gap, that needs a longer stall than any fault causes.
	orderGap = 10 * time.Minute
	// The window sizes of the SQL query and the application differ, so that a fault can approach the end of only one.
	queryWindow, applicationWindow = 2 * time.Hour, 3 * time.Hour
)

// sourceSchema follows docs/guides/change-capture.md. In addition, a trigger writes each change to the journal.
const sourceSchema = `
CREATE ROLE capture LOGIN REPLICATION PASSWORD 'capture-secret';
CREATE PUBLICATION shop_changes;
CREATE TABLE journal (position bigserial PRIMARY KEY, name text, id bigint, content jsonb);
CREATE FUNCTION record_change() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	INSERT INTO journal (name, id, content) VALUES (TG_TABLE_NAME, coalesce(NEW.id, OLD.id), to_jsonb(NEW));
	RETURN NULL;
END $$;`

// source is the PostgreSQL server, and the load on it. The table orders only grows, stock has updates and deletes, and
// customers never changes. One session makes all changes, so the journal has the order of the commits.
type source struct {
	*dataserver.Postgres
	t *testing.T
	// tables lists the tables to capture.
	tables []string
	// priceScale is the scale of stock.price.
	priceScale int
	// loadInterval is the time between two transactions of the load.
	loadInterval time.Duration
	stopLoad     func()

	mu      sync.Mutex // mu guards the fields below, which the load uses too.
	conn    *pgconn.PgConn
	random  *rand.Rand
	orderID int
	// clock is the event time of the latest order.
	clock time.Time
	// addedColumns lists the text columns that orders and stock have received.
	addedColumns []string
}

func startSource(t *testing.T, random *rand.Rand) *source {
	s := &source{
		Postgres: dataserver.StartPostgres(t), t: t, random: random, priceScale: 2, loadInterval: time.Second,
		stopLoad: func() {}, clock: time.Date(2020, time.January, 1, 0, 0, 0, 0, time.UTC),
	}
	s.conn = must.Get(pgconn.Connect(t.Context(), s.URL("postgres")))(t)
	t.Cleanup(func() {
		s.stopLoad()
		s.conn.Close(context.Background())
	})
	s.exec(sourceSchema)
	s.createTable("customers", "region text NOT NULL, since bigint NOT NULL")
	s.createTable("orders", "customer bigint NOT NULL, cents bigint NOT NULL, placed bigint NOT NULL")
	s.createTable("stock", "quantity int NOT NULL, price "+s.priceType()+" NOT NULL, note text")
	s.exec("INSERT INTO customers SELECT i, 'region-' || i %% 5, 1 FROM generate_series(1, %d) i", customerCount)
	s.exec("%s", s.changeStock(stockCount))
	s.placeOrders(*backlog, orderGap)
	return s
}

// createTable creates and publishes a table with the primary key id.
func (s *source) createTable(name, columns string) {
	s.exec(`CREATE TABLE %[1]s (id bigint PRIMARY KEY, %[2]s);
		CREATE TRIGGER journal AFTER INSERT OR UPDATE OR DELETE ON %[1]s FOR EACH ROW EXECUTE FUNCTION record_change();
		GRANT SELECT ON %[1]s TO capture;
		ALTER PUBLICATION shop_changes ADD TABLE %[1]s`, name, columns)
	s.tables = append(s.tables, name)
}

// exec runs statements in one transaction, and returns the first value of the last result.
func (s *source) exec(format string, args ...any) string {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.execLocked(fmt.Sprintf(format, args...))
}

func (s *source) execLocked(statements string) string {
	s.t.Helper()
	results, err := s.conn.Exec(s.t.Context(), statements).ReadAll()
	must.OK(s.t, err)
	if rows := results[len(results)-1].Rows; len(rows) > 0 {
		return string(rows[0][0])
	}
	return ""
}

func (s *source) priceType() string {
	return fmt.Sprintf("numeric(%d, %d)", 8+s.priceScale, s.priceScale)
}

// position returns the position of the latest change in the journal.
func (s *source) position() int {
	return must.Get(strconv.Atoi(s.exec("SELECT max(position) FROM journal")))(s.t)
}

// placeOrders commits orders with the given event time between them, and returns the ID of the last one.
func (s *source) placeOrders(count int, gap time.Duration) (lastID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.execLocked(s.insertOrders(count, gap))
	return strconv.Itoa(s.orderID)
}

// placeFullRound commits enough orders to reach every customer and every partition, within less than a second of event
// time. It must follow skipToEndOf, because the idle timeout of the window query could otherwise make them late.
func (s *source) placeFullRound() (lastID string) {
	return s.placeOrders(3*customerCount, time.Millisecond)
}

// skipToEndOf advances the event time to one second before the end of a window of the given size. The size is
// that of one of the pipeline's windows, or an hour. No other of these windows ends there. The load must be stopped.
func (s *source) skipToEndOf(size time.Duration) {
	const commonMultiple = 6 * time.Hour
	s.clock = s.clock.Truncate(commonMultiple).Add(commonMultiple + size - time.Second)
}

// startLoad commits one transaction per loadInterval until stopLoad is called.
func (s *source) startLoad() {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for pause.For(ctx, s.loadInterval) == nil {
			if err := s.commitRandomChanges(); err != nil {
				s.t.Errorf("the load has failed: %v", err)
				return
			}
		}
	})
	s.stopLoad = func() {
		cancel()
		running.Wait()
	}
}

func (s *source) commitRandomChanges() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	statements := s.insertOrders(1+s.random.IntN(30), orderGap) + s.changeStock(8)
	if s.random.IntN(10) == 0 {
		statements = "BEGIN;" + statements + "ROLLBACK"
	}
	_, err := s.conn.Exec(context.Background(), statements).ReadAll()
	return err
}

// insertOrders returns a statement that inserts the next orders. The customers take turns.
func (s *source) insertOrders(count int, gap time.Duration) string {
	var values []string
	for range count {
		s.orderID++
		s.clock = s.clock.Add(gap)
		values = append(values, fmt.Sprintf("(%d, %d, %d, %d%s)",
			s.orderID, 1+s.orderID%customerCount, 1+s.random.IntN(10000), s.clock.UnixMilli(), s.addedValues()))
	}
	return "INSERT INTO orders VALUES " + strings.Join(values, ",") + ";"
}

// changeStock returns statements that insert, update or delete random rows. The prices use all digits of their column.
func (s *source) changeStock(count int) (statements string) {
	for range count {
		id := 1 + s.random.IntN(stockCount)
		if s.random.IntN(6) == 0 {
			statements += fmt.Sprintf("DELETE FROM stock WHERE id = %d;", id)
			continue
		}
		columns := append([]string{"quantity", "price", "note"}, s.addedColumns...)
		statements += fmt.Sprintf(
			"INSERT INTO stock VALUES (%d, %d, %.12f, %s%s) ON CONFLICT (id) DO UPDATE SET (%s) = (excluded.%s);",
			id, s.random.IntN(1e6), 100*s.random.Float64(), s.textOrNull(), s.addedValues(),
			strings.Join(columns, ", "), strings.Join(columns, ", excluded."))
	}
	return statements
}

func (s *source) addedValues() (values string) {
	for range s.addedColumns {
		values += ", " + s.textOrNull()
	}
	return values
}

func (s *source) textOrNull() string {
	if s.random.IntN(3) == 0 {
		return "NULL"
	}
	return fmt.Sprintf("'text-%d'", s.random.IntN(1000))
}

// query returns the rows of a query whose only column is a JSON object.
func (s *source) query(ctx context.Context, database, sql string) (records []record, _ error) {
	conn, err := pgconn.Connect(ctx, s.URL(database))
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	result := conn.ExecParams(ctx, sql, nil, nil, nil, nil).Read()
	for _, values := range result.Rows {
		records = append(records, must.Get(decodeJSON(values[0]))(s.t))
	}
	return records, result.Err
}
