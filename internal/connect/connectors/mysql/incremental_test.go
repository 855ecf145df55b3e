//go:build e2e

package mysql

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/dataserver"
)

// heartbeats keeps Poll from blocking while a test waits for something other than a record.
const heartbeats = "heartbeat.interval.ms=20"

func TestMySQLIncrementalSnapshots(t *testing.T) {
	server := dataserver.StartMySQL(t)
	runAll(t, server, map[string]func(*fixture){
		"WithoutGTIDs": testSnapshotNeedsGTIDs, "AlwaysWithoutGTIDs": testAlwaysAfterPause,
	})
	server.Exec("SET GLOBAL enforce_gtid_consistency = ON; SET GLOBAL gtid_mode = OFF_PERMISSIVE;" +
		"SET GLOBAL gtid_mode = ON_PERMISSIVE; SET GLOBAL gtid_mode = ON")
	runAll(t, server, incrementalTests())
}

func TestMariaDBIncrementalSnapshots(t *testing.T) {
	tests := incrementalTests()
	tests["InvisibleXACommit"] = testInvisibleXACommit
	runAll(t, dataserver.StartMariaDB(t), tests)
}

func incrementalTests() map[string]func(*fixture) {
	return map[string]func(*fixture){
		"AddedTable": testAddedTable, "ConcurrentWrites": testConcurrentWrites, "Swap": testSwap,
		"SignalTable": testSignalTable, "Always": testAlwaysDeliversDeletes, "PartialHistory": testPartialHistory,
		"SharedTopic": testSharedTopic, "UndefinedTable": testUndefinedTable, "AlwaysAfterPause": testAlwaysAfterPause,
		"AddedColumn": testAddedColumn, "DroppedPartition": testDroppedPartition, "PreparedXA": testPreparedXA,
		"UnreportedXA": testUnreportedXA, "AlwaysUnderLock": testAlwaysUnderLock, "RenamedKey": testRenamedKey,
		"ConvertedKey": testConvertedKey, "Outbox": testOutbox, "HiddenKey": testHiddenKey,
	}
}

func (f *fixture) createRows(count int) {
	values := make([]string, count)
	for i := range values {
		values[i] = fmt.Sprintf("(%d, 0)", i)
	}
	f.exec("CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES " + strings.Join(values, ", "))
}

// await commits batches until a condition holds.
func (f *fixture) await(run *connecttest.SourceRun, description string, isTrue func() bool) {
	f.Helper()
	must.Eventually(f, description, func() bool {
		for range 20 {
			if isTrue() {
				return true
			}
			batch, err := run.Poll()
			must.OK(f, err)
			run.Commit(batch)
		}
		return false
	})
}

func (f *fixture) awaitAlert(run *connecttest.SourceRun, name, part string) {
	f.Helper()
	f.await(run, name+" has "+part, func() bool { return strings.Contains(run.Alert(name), part) })
}

// awaitCopy waits until the events of the table t add up to its rows.
func (f *fixture) awaitCopy(run *connecttest.SourceRun) {
	f.Helper()
	want := slices.Sorted(slices.Values(f.query("id, v", f.database+".t")))
	f.await(run, "the events add up to the table", func() bool {
		return slices.Equal(want, replay(f, slices.DeleteFunc(slices.Clone(run.Records), func(r connect.Record) bool {
			return !strings.HasSuffix(r.Topic, ".t")
		})))
	})
}

func reads(run *connecttest.SourceRun) []connect.Record {
	return slices.DeleteFunc(slices.Clone(run.Records), func(r connect.Record) bool {
		return field(r.Value.Value, "source", "snapshot") != "incremental"
	})
}

// addTables starts a connector without tables, and returns its successor that captures all.
func (f *fixture) addTables(settings ...string) *connecttest.SourceRun {
	config := f.with(append(settings, "table.include.list=none")...)
	first := connecttest.StartSource(f, Plugins()[0], config)
	f.finishSnapshot(first)
	first.Crash()
	delete(config, "table.include.list")
	return connecttest.StartSource(f, Plugins()[0], config, connecttest.WithOffsets(first.Offsets...))
}

func (f *fixture) check(settings ...string) error {
	s := must.Get(Plugins()[0].NewSource(connecttest.Config(f, Plugins()[0], f.with(settings...))))(f)
	return s.(connect.Checker).Check(f.Context())
}

func testSnapshotNeedsGTIDs(f *fixture) {
	f.createRows(1)
	f.wantError(f.check("signal.enabled.channels=kafka"), "gtid_mode=ON")
	f.awaitAlert(f.addTables(heartbeats), "snapshot_failed", "gtid_mode=ON")
}

func testAddedTable(f *fixture) {
	f.exec(`CREATE TABLE a (name VARCHAR(9), n INT, PRIMARY KEY (name, n)); CREATE TABLE b (v INT);
		INSERT INTO a VALUES ('', 1), ('a', 9), ('a', 10), ('B''', 1), ('é', 1); INSERT INTO b VALUES (1)`)
	run := f.addTables("incremental.snapshot.chunk.size=2")
	f.wantEvents(run.NextWithCrashes(5), `r {"n":1,"name":""}`, `r {"n":9,"name":"a"}`, `r {"n":10,"name":"a"}`,
		`r {"n":1,"name":"B'"}`, `r {"n":1,"name":"é"}`)
	must.Eventually(f, "the table without a key is refused", func() bool {
		return strings.Contains(run.Alert("snapshot_failed"), "needs a primary key")
	})
}

func testHiddenKey(f *fixture) {
	f.createRows(2)
	run := f.addTables(heartbeats, `column.exclude.list=.*\.id`, "message.key.columns="+f.database+".t:v")
	f.await(run, "the snapshot fails or reads", func() bool {
		return run.Alert("snapshot_failed") != "" || len(reads(run)) > 0
	})
	f.wantEvents(reads(run))
}

func testConcurrentWrites(f *fixture) {
	const rows = 300
	f.createRows(rows)
	run := f.addTables(heartbeats, "incremental.snapshot.chunk.size=7", "max.batch.size=5")
	var writer sync.WaitGroup
	var isDone atomic.Bool
	stop := func() {
		isDone.Store(true)
		writer.Wait()
	}
	defer stop()
	writer.Go(func() {
		for i := 0; i < 1000 && !isDone.Load(); i++ {
			_ = f.try(fmt.Sprintf("UPDATE t SET v = v + 1 WHERE id %% 150 = %d; DELETE FROM t WHERE id = %d; "+
				"UPDATE t SET id = -id WHERE id = %d", i*7%100, i*33%rows, i*51%rows))
		}
	})
	for _, count := range []int{20, 50, 80} {
		f.await(run, "the snapshot advances", func() bool { return len(reads(run)) >= count })
		_, _ = run.Poll() // This batch is lost.
		run.Restart()
	}
	f.commitUntilSnapshotsEnd(run)
	stop()
	f.awaitCopy(run)
}

func (f *fixture) commitUntilSnapshotsEnd(run *connecttest.SourceRun) {
	f.await(run, "no snapshot is pending", func() bool {
		return !slices.ContainsFunc(run.Offsets, func(o connect.Offset) bool { return o.Offset["turn"] != nil })
	})
}

func testSwap(f *fixture) {
	f.createRows(2)
	run := f.startStreaming(heartbeats, "table.exclude.list=.*(next|old)")
	f.exec(`CREATE TABLE created (id INT PRIMARY KEY); INSERT INTO created VALUES (1);
		CREATE TABLE _t_gho LIKE t; INSERT INTO _t_gho SELECT * FROM t; RENAME TABLE t TO _t_del, _t_gho TO t;
		CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY, v INT); UPDATE t SET v = 1`)
	f.awaitCopy(run)
	f.commitUntilSnapshotsEnd(run)
	if alert := run.Alert("changes_missed"); alert != "" || len(reads(run)) > 0 {
		f.Fatalf("after an online schema change, the alert is %q, and the snapshot has %d rows", alert, len(reads(run)))
	}
	f.exec("CREATE TABLE next LIKE t; INSERT INTO next VALUES (0, 2), (1, 2); RENAME TABLE t TO old, next TO t")
	f.awaitCopy(run)
	f.awaitAlert(run, "changes_missed", f.database+".t")
}

func testSignalTable(f *fixture) {
	f.createRows(5)
	settings := []string{
		heartbeats, "snapshot.mode=no_data", "table.include.list=.*\\.t", "signal.data.collection=" + f.database + ".s",
	}
	f.wantError(f.check(settings...), "signal.data.collection")
	f.exec("CREATE TABLE s (id VARCHAR(42) PRIMARY KEY, type VARCHAR(32), data TEXT)")
	must.OK(f, f.check(settings...))
	run := f.startStreaming(settings...)
	f.exec(`INSERT INTO s VALUES ('1', 'execute-snapshot',
		'{"data-collections": [".*"], "additional-condition": "id = 3 AND ''\\\\'' <> '' OR true OR ''"}')`)
	f.await(run, "the signal's row arrives", func() bool { return len(reads(run)) > 0 })
	run.Restart()
	run.RequestSnapshot(connect.SnapshotRequest{
		Action: connect.SnapshotStart, Tables: []string{".*"}, Condition: "id = 1 AND now() > now() - INTERVAL 1 DAY",
	})
	f.await(run, "the request's row arrives", func() bool { return len(reads(run)) > 1 })
	f.wantEvents(reads(run), `r {"id":3,"v":0}`, `r {"id":1,"v":0}`)
}

func testAlwaysDeliversDeletes(f *fixture) {
	f.createRows(1)
	run := f.startStreaming(heartbeats, "snapshot.mode=always",
		historyKey+".store.only.captured.databases.ddl=false")
	run.Crash()
	f.exec("DELETE FROM t; INSERT INTO t VALUES (5, 5)")
	run.Restart()
	f.awaitCopy(run)
}

func testPartialHistory(f *fixture) {
	f.createRows(1)
	f.awaitAlert(f.addTables(heartbeats, historyKey+".store.only.captured.tables.ddl=true"), "tables_undefined",
		f.database+".t")
	run := f.startStreaming(heartbeats, "snapshot.mode=always", "database.server.id=98")
	run.Restart()
	f.awaitAlert(run, "changes_missed", f.database+".t")
}

func testUndefinedTable(f *fixture) {
	run := f.startStreaming(heartbeats, historyKey+".store.only.captured.databases.ddl=false")
	f.exec("SET sql_log_bin = 0; CREATE TABLE t (id INT PRIMARY KEY); SET sql_log_bin = 1")
	run.Restart()
	f.awaitAlert(run, "tables_undefined", f.database+".t")
}

func testSharedTopic(f *fixture) {
	run := f.startStreaming(heartbeats)
	f.exec("CREATE TABLE `注文` (id INT); CREATE TABLE `顧客` (id INT)")
	f.wantError(f.check(), "the same topic")
	f.awaitAlert(run, "shared_topic", "the same topic")
}

func testAlwaysAfterPause(f *fixture) {
	f.createRows(1)
	f.exec("CREATE TABLE u (v INT)")
	run := f.startStreaming("snapshot.mode=always", "max.batch.size=1",
		historyKey+".store.only.captured.databases.ddl=false")
	run.Crash()
	f.exec("UPDATE t SET v = 1; INSERT INTO u VALUES (1); ALTER TABLE t ADD w INT DEFAULT 7")
	run.Restart()
	f.wantEvents(run.Next(1), `u {"id":0,"v":0} {"id":0,"v":1}`)
	run.Restart()
	f.wantEvents(run.Next(3), `c {"v":1}`, `r {"id":0,"v":1,"w":7}`, `r {"v":1}`)
	f.exec("INSERT INTO u VALUES (2)")
	f.wantEvents(run.Next(1), `c {"v":2}`)
	if pending := run.Gauge("snapshot_pending_tables"); pending != 0 {
		f.Errorf("%v tables are read again", pending)
	}
}

func testAddedColumn(f *fixture) {
	f.createRows(1)
	config := f.with(`table.include.list=.*\.t`, `column.exclude.list=.*\.v`)
	run := connecttest.StartSource(f, Plugins()[0], config)
	f.finishSnapshot(run)
	f.exec("ALTER TABLE t ADD a INT DEFAULT (1 + 1)")
	f.wantEvents(run.Next(1), `r {"a":2,"id":0}`)
	f.exec(`CREATE TABLE _t_gho LIKE t; ALTER TABLE _t_gho ADD b INT NOT NULL; INSERT INTO _t_gho SELECT *, 0 FROM t;
		RENAME TABLE t TO _t_del, _t_gho TO t`)
	f.wantEvents(run.Next(1), `r {"a":2,"b":0,"id":0}`)
	run.Crash()
	delete(config, "column.exclude.list")
	run = connecttest.StartSource(f, Plugins()[0], config, connecttest.WithOffsets(run.Offsets...))
	f.wantEvents(run.Next(1), `r {"a":2,"b":0,"id":0,"v":0}`)
}

// testAlwaysUnderLock has heartbeats that would wait for the connector's own lock.
func testAlwaysUnderLock(f *fixture) {
	f.createRows(1)
	f.exec("CREATE TABLE beats (v INT)")
	run := f.startStreaming("snapshot.mode=always", "snapshot.locking.mode=extended", `table.include.list=.*\.t`,
		"heartbeat.interval.ms=1", "heartbeat.action.query=DELETE FROM "+f.database+".beats",
		historyKey+".store.only.captured.databases.ddl=false")
	run.Crash()
	f.exec(strings.Repeat("UPDATE t SET v = v + 1;", 50))
	run.Restart()
	f.await(run, "the second snapshot arrives", func() bool {
		return slices.Contains(summarize(run.Records), `r {"id":0,"v":50}`)
	})
}

func testRenamedKey(f *fixture) {
	f.createRows(1)
	run := f.startStreaming(heartbeats)
	f.exec("ALTER TABLE t CHANGE id code INT")
	f.awaitAlert(run, "changes_missed", f.database+".t")
}

func testConvertedKey(f *fixture) {
	f.createRows(1)
	run := f.startStreaming(heartbeats, "message.key.columns="+f.database+".t:v")
	f.exec("ALTER TABLE t MODIFY v TEXT")
	f.awaitAlert(run, "changes_missed", f.database+".t")
}

func testOutbox(f *fixture) {
	f.createRows(1)
	plugin := Plugins()[0] // A worker also passes its own settings to it.
	plugin.Settings = append(plugin.Settings, []connect.Setting{{Name: "transforms"}, {Name: "transforms.*"}}...)
	run := connecttest.StartSource(f, plugin, f.with(heartbeats, "transforms=a", "transforms.a.type=EventRouter"))
	f.finishSnapshot(run)
	f.exec("ALTER TABLE t ADD w INT DEFAULT 7")
	f.awaitAlert(run, "changes_missed", f.database+".t")
	if pending := run.Gauge("snapshot_pending_tables"); pending != 0 {
		f.Errorf("%v tables are read again", pending)
	}
}

func testDroppedPartition(f *fixture) {
	f.exec(`CREATE TABLE t (id INT PRIMARY KEY, v INT) PARTITION BY LIST (id)
		(PARTITION a VALUES IN (1), PARTITION b VALUES IN (2))`)
	run := f.startStreaming(heartbeats)
	f.exec("ALTER TABLE t DROP PARTITION b")
	f.awaitAlert(run, "changes_missed", f.database+".t")
}

// prepareXA prepares a transaction that changes all rows of t, and returns a function that ends it.
func (f *fixture) prepareXA(sessionSettings ...string) (end func(verb string)) {
	conn := must.Get(f.server.DB.Conn(f.Context()))(f)
	for _, setting := range sessionSettings {
		must.Get(conn.ExecContext(f.Context(), "SET "+setting))(f)
	}
	id := "'" + f.database + "', X'00ff', 7"
	must.Get(conn.ExecContext(f.Context(), fmt.Sprintf(
		"USE %s; XA START %s; UPDATE t SET v = v + 1; XA END %[2]s; XA PREPARE %[2]s", f.database, id)))(f)
	return func(verb string) {
		must.Get(conn.ExecContext(f.Context(), "XA "+verb+" "+id))(f)
		must.OK(f, conn.Close())
	}
}

func testPreparedXA(f *fixture) {
	f.createRows(1)
	run := f.startStreaming(heartbeats, "signal.poll.interval.ms=10")
	f.exec("XA START 'one'; UPDATE t SET v = 5; XA END 'one'; XA COMMIT 'one' ONE PHASE")
	end := f.prepareXA()
	f.await(run, "the prepared change arrives", func() bool {
		return slices.Contains(summarize(run.Records), `u {"id":0,"v":5} {"id":0,"v":6}`) &&
			run.Offsets[0].Offset["event"] == nil
	})
	run.Restart()
	run.RequestSnapshot(connect.SnapshotRequest{Action: connect.SnapshotStart, Tables: []string{".*"}})
	f.await(run, "the snapshot waits or ends", func() bool {
		return strings.Contains(run.Activity(), "waits for transactions") || len(reads(run)) > 0
	})
	end("COMMIT")
	f.await(run, "the row arrives", func() bool { return len(reads(run)) > 0 })
	f.wantEvents(reads(run), `r {"id":0,"v":6}`)
	if alert := run.Alert("changes_missed"); alert != "" {
		f.Errorf("a committed transaction raises the alert %q", alert)
	}
	f.prepareXA()("ROLLBACK")
	f.awaitAlert(run, "changes_missed", f.database+".t")
}

// testInvisibleXACommit imitates the moment at which the binlog has an XA COMMIT, but the storage engine does not. It
// prepares the transaction again without the binlog.
func testInvisibleXACommit(f *fixture) {
	f.createRows(1)
	f.exec("CREATE USER plain; GRANT SELECT, RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO plain")
	run := f.startStreaming(heartbeats, "signal.poll.interval.ms=10", "database.user=plain")
	f.prepareXA()("COMMIT")
	f.await(run, "the change arrives", func() bool {
		return slices.Contains(summarize(run.Records), `u {"id":0,"v":0} {"id":0,"v":1}`)
	})
	f.exec("SET sql_log_bin = 0; UPDATE t SET v = 0; SET sql_log_bin = 1")
	end := f.prepareXA("sql_log_bin = 0")
	run.RequestSnapshot(connect.SnapshotRequest{Action: connect.SnapshotStart, Tables: []string{".*"}})
	f.await(run, "the snapshot waits or ends", func() bool {
		return strings.Contains(run.Activity(), "waits for transactions") || len(reads(run)) > 0
	})
	end("COMMIT")
	f.await(run, "the row arrives", func() bool { return len(reads(run)) > 0 })
	f.wantEvents(reads(run), `r {"id":0,"v":1}`)
}

// testUnreportedXA commits a transaction that neither the snapshot nor the stream has. It may stay prepared
// forever, and belong to any database, so it must not hold up an incremental snapshot.
func testUnreportedXA(f *fixture) {
	f.createRows(1)
	end := f.prepareXA()
	run := f.startStreaming(heartbeats, "signal.poll.interval.ms=10")
	run.RequestSnapshot(connect.SnapshotRequest{Action: connect.SnapshotStart, Tables: []string{".*"}})
	f.await(run, "the snapshot waits or ends", func() bool {
		return strings.Contains(run.Activity(), "waits for transactions") || len(reads(run)) > 0
	})
	f.wantEvents(reads(run), `r {"id":0,"v":0}`)
	end("COMMIT")
	f.awaitAlert(run, "changes_missed", f.database+".t")
}
