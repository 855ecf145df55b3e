//go:build e2e

package mysql

import (
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/test/harness/dataserver"
)

func TestMySQL(t *testing.T) {
	server := dataserver.StartMySQL(t)
	runAll(t, server, commonTests())
	runAll(t, server, map[string]func(*fixture){
		"TopicHistory": testTopicHistory, "Recovery": testRecovery, "DryRun": testDryRun, "TLS": testTLS,
		"TableLocks": testTableLocks, "IncompleteRows": testIncompleteRows, "Silence": testSilence,
		"Modes": testModes, "Heartbeats": testHeartbeats, "LargeValue": testLargeValue,
		"SnapshotStartsOver": testSnapshotStartsOver, "AmbiguousKeys": testAmbiguousKeys,
	})
}

func TestMySQLWithGTIDsAndCompression(t *testing.T) {
	runAll(t, dataserver.StartMySQL(t, "--gtid-mode=ON", "--enforce-gtid-consistency",
		"--binlog-transaction-compression", "--binlog-row-metadata=FULL"), commonTests())
}

func TestMariaDB(t *testing.T) {
	server := dataserver.StartMariaDB(t, "--log-bin-compress", "--log-bin-compress-min-len=100")
	runAll(t, server, commonTests())
	runAll(t, server, map[string]func(*fixture){
		"OwnTypes": testMariaDBTypes, "UnknownDDL": testUnknownDDL, "Failover": testFailover,
		"TwoPhaseAlter": testTwoPhaseAlter, "ConditionalDDL": testConditionalDDL, "ShadowTable": testShadowTable,
		"LostValues": testLostValues, "IncompleteRows": testIncompleteRows, "SkippedTable": testSkippedTable,
	})
}

func commonTests() map[string]func(*fixture) {
	return map[string]func(*fixture){
		"Types": testTypes, "StreamCrashes": testStreamCrashes, "SnapshotCrashes": testSnapshotCrashes,
		"Faults": testFaults, "Purge": testPurge, "Check": testCheck, "HiddenChange": testHiddenChange,
		"DDLCorpus": testDDLCorpus, "RandomDDL": testRandomDDL, "SessionState": testSessionState,
	}
}

func runAll(t *testing.T, server *dataserver.MySQL, tests map[string]func(*fixture)) {
	server.DB.SetMaxIdleConns(0) // Session variables must not carry over, and a test may restart the server.
	for _, name := range slices.Sorted(maps.Keys(tests)) {
		t.Run(name, func(t *testing.T) { tests[name](newFixture(t, server)) })
	}
}

// testTypes checks that the binlog and a snapshot give the same values. The comparison with Debezium checks the values
// themselves.
func testTypes(f *fixture) {
	const rows = 13
	trailingZeros := regexp.MustCompile(`[.0]*Z`) // A snapshot omits those of a TIMESTAMP.
	stream := f.startStreaming()
	f.execFile("tables.sql")
	f.execFile("rows.sql")
	values := func(records []connect.Record) map[string]string {
		byKey := map[string]string{}
		for _, r := range records {
			row := connecttest.Text(field(r.Value.Value, "after"))
			byKey[r.Topic+connecttest.Text(r.Key.Value)] = trailingZeros.ReplaceAllString(row, "Z")
		}
		return byKey
	}
	streamed := values(stream.Next(rows))
	stream.Crash()
	if diff := cmp.Diff(values(f.start().Next(rows)), streamed); diff != "" {
		f.Errorf("the values differ (-snapshot +binlog):\n%s", diff)
	}
}

func testMariaDBTypes(f *fixture) {
	f.exec("CREATE TABLE t (u UUID PRIMARY KEY, a INET4, b INET6, j JSON)")
	const insert = `INSERT INTO t VALUES ('123e4567-e89b-12d3-a456-426614174000', '10.0.0.0', '2001:db8::', '{"a": 1}')`
	const row = `{"a":"10.0.0.0","b":"2001:db8::","j":"{\"a\": 1}","u":"123e4567-e89b-12d3-a456-426614174000"}`
	f.exec(insert)
	run := f.startStreaming("skipped.operations=none")
	f.exec("TRUNCATE t;" + insert)
	run.Next(2)
	f.wantEvents(run.Records, "r "+row, "t", "c "+row)
}

// testStreamCrashes compares a connector that crashes after almost every record with one that does not.
func testStreamCrashes(f *fixture) {
	f.exec("CREATE TABLE a (id INT PRIMARY KEY, v INT); CREATE TABLE ignored (id INT); CREATE TABLE plain (v INT)")
	settings := []string{"include.schema.changes=true", "provide.transaction.metadata=true", "table.exclude.list=.*ed"}
	f.config["moldau.snapshot.added.tables"] = "false" // The place of a snapshot's rows depends on the time.
	steady := f.startStreaming(append(settings, "database.server.id=99")...)
	crashing := f.startStreaming(append(settings, "max.batch.size=1")...)
	f.exec(`INSERT INTO a VALUES (1, 1), (2, 2), (3, 3);
		BEGIN; INSERT INTO ignored VALUES (1); UPDATE a SET v = 0; INSERT INTO plain VALUES (7), (7); COMMIT;
		BEGIN; DELETE FROM a; ROLLBACK;
		ALTER TABLE a ADD w INT FIRST; UPDATE a SET id = 4 WHERE id = 1; FLUSH LOGS;
		CREATE TABLE b AS SELECT id FROM a; RENAME TABLE a TO c, b TO a; ALTER TABLE c DROP v;
		XA START 'x'; DELETE FROM c; XA END 'x'; XA PREPARE 'x'; XA COMMIT 'x';
		BEGIN; INSERT INTO a VALUES (5); SAVEPOINT s; INSERT INTO a VALUES (6); ROLLBACK TO s; COMMIT;
		DROP TABLE plain`)
	var want []string
	for len(want) == 0 || !strings.HasPrefix(want[len(want)-1], "DROP TABLE") {
		want = append(want, summarize(steady.Next(1))...)
	}
	var got []connect.Record
	for len(got) < len(want) {
		got = append(got, crashing.Next(1)...)
		crashing.Restart()
		if len(got) < len(want) {
			_, _ = crashing.Poll() // This batch is lost, but its DDL is in the history.
			crashing.Restart()
		}
	}
	f.wantEvents(got, want...)
	changes := slices.DeleteFunc(got, func(r connect.Record) bool { return field(r.Value.Value, "op") == nil })
	if len(changes) != 17 {
		f.Errorf("got %d change events, want 17:\n%s", len(changes), strings.Join(summarize(changes), "\n"))
	}
}

func testSnapshotCrashes(f *fixture) {
	f.exec(`CREATE TABLE a (name VARCHAR(9) CHARSET latin1, n BIGINT UNSIGNED, PRIMARY KEY (name, n));
		CREATE TABLE b (id INT PRIMARY KEY);
		CREATE TABLE c (at DATETIME(3), id VARBINARY(4), d DECIMAL(30, 1), PRIMARY KEY (at, id, d));
		INSERT INTO a VALUES ('', 1), ('', 2), ('a', 18446744073709551614), ('A', 18446744073709551615), ('b', 1),
			('B''', 1), ('é', 1), ('E', 2), ('z', 0);
		INSERT INTO c VALUES ('2020-01-01', X'ff', -1), ('2020-01-01', X'ff', 100000000000000000000.1),
			('2020-01-01', X'ff', 100000000000000000000.2), ('2020-01-01', X'ff00', 0),
			('2020-01-01 0:0:0.001', '', 0)`)
	steady := f.startStreaming()
	steady.Crash()
	crashing := f.start("max.batch.size=1")
	for len(crashing.Records) < len(steady.Records) {
		crashing.Next(1)
		crashing.Restart()
	}
	f.exec("INSERT INTO b VALUES (1)")
	crashing.Next(1)
	f.wantEvents(crashing.Records, append(summarize(steady.Records), `c {"id":1}`)...)
}

// testFaults changes a table during the snapshot and afterwards, while the connector, the network and the server fail.
// The last event for each key must match the table.
func testFaults(f *fixture) {
	const rows = 200
	f.exec("CREATE TABLE t (id INT PRIMARY KEY, v INT NOT NULL DEFAULT 0); CREATE TABLE z (id INT)")
	for id := range rows / 4 {
		f.exec(fmt.Sprintf("INSERT INTO t (id) VALUES (%d), (%d), (%d), (%d)", 4*id, 4*id+1, 4*id+2, 4*id+3))
	}
	proxy := dataserver.StartProxy(f, f.server.Addr)
	f.connectTo(proxy.Addr)
	var writer sync.WaitGroup
	var isDone atomic.Bool
	stop := func() {
		isDone.Store(true)
		writer.Wait()
	}
	defer stop()
	writer.Go(func() {
		for i := 0; !isDone.Load(); i++ { // The statements fail while the server is down.
			_ = f.try(fmt.Sprintf("BEGIN; UPDATE t SET v = v + 1 WHERE id %% 40 = %d; DELETE FROM t WHERE id = %d; "+
				"INSERT IGNORE INTO t (id) VALUES (%d); COMMIT", i%40, i*7%rows, i*11%rows))
		}
	})
	run := f.start("max.batch.size=7")
	for _, fault := range []func(){run.Restart, proxy.Cut, f.server.Restart, run.Restart, proxy.Cut} {
		run.Next(20)
		fault()
	}
	f.finishSnapshot(run)
	for _, fault := range []func(){proxy.Cut, run.Restart, f.server.Restart, run.Restart, proxy.LoseNextResponse} {
		run.Next(60)
		fault()
	}
	stop()
	f.exec("INSERT INTO z VALUES (1)")
	for !strings.HasSuffix(run.Records[len(run.Records)-1].Topic, ".z") {
		run.Next(1)
	}
	got, want := replay(f, run.Records[:len(run.Records)-1]), f.query("id, v", f.database+".t")
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), got); diff != "" {
		f.Errorf("the events do not add up to the table (-want +got):\n%s", diff)
	}
}

// replay returns the sorted rows that result from the events. It fails if a row or a change is repeated.
func replay(f *fixture, records []connect.Record) []string {
	rows, seen := map[any]string{}, map[string]bool{}
	for _, r := range records {
		id, event := field(r.Key.Value, "id"), r.Value.Value
		delete(rows, id)
		if field(event, "after") != nil {
			rows[id] = fmt.Sprint(id, field(event, "after", "v"))
		}
		identity := fmt.Sprint(id, field(event, "op"), field(event, "source", "file"), field(event, "source", "pos"))
		if event != nil && seen[identity] {
			f.Errorf("the event %s is repeated", identity)
		}
		seen[identity] = true
	}
	return slices.Sorted(maps.Values(rows))
}

func testPurge(f *fixture) {
	f.exec("CREATE TABLE t (id INT)")
	failing := f.startStreaming()
	failing.Crash()
	recovering := f.startStreaming("snapshot.mode=when_needed")
	recovering.Crash()
	f.exec("INSERT INTO t VALUES (1)")
	f.server.Restart() // This starts a new file, and ends the connections that hold the old ones.
	f.exec("FLUSH LOGS; PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY")
	failing.Restart()
	f.wantFailure(failing, "set snapshot.mode=when_needed")
	recovering.Restart()
	f.wantEvents(recovering.Next(1), `r {"id":1}`)
}

func testCheck(f *fixture) {
	check := func(settings ...string) error {
		s, err := Plugins()[0].NewSource(connecttest.Config(f, Plugins()[0], f.with(settings...)))
		if err != nil {
			f.Fatal(err)
		}
		return s.(connect.Checker).Check(f.Context())
	}
	f.exec("CREATE USER weak@'127.0.0.1' IDENTIFIED BY 'secret'")
	weak := []string{"database.user=weak", "database.password=secret", "database.ssl.mode=disabled"}
	f.wantError(check("database.user=weak"), "database.user: cannot connect")
	f.wantError(check(weak...), "GRANT REPLICATION SLAVE, REPLICATION CLIENT ON")
	f.wantError(check("database.server.id=1"), "database.server.id: the server itself")
	f.exec("GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO weak@'127.0.0.1'")
	if err := check(weak...); err != nil {
		f.Error(err)
	}
	f.exec("SET GLOBAL binlog_format = MIXED, GLOBAL binlog_row_image = MINIMAL")
	defer f.exec("SET GLOBAL binlog_format = ROW, GLOBAL binlog_row_image = FULL")
	f.wantError(check(), "binlog_format=MIXED")
	f.wantError(check(), "binlog_row_image=MINIMAL")
}

func testHiddenChange(f *fixture) {
	f.exec("CREATE TABLE t (id INT, v INT)")
	run := f.startStreaming()
	f.exec(`SET binlog_format = STATEMENT; INSERT INTO t VALUES (0, 0); SET binlog_format = ROW;
		INSERT INTO t VALUES (1, 1);
		SET sql_log_bin = 0; ALTER TABLE t MODIFY v TEXT; SET sql_log_bin = 1; INSERT INTO t VALUES (2, 2)`)
	f.wantFailure(run, "does not match its definition: its column v")
	f.wantEvents(run.Records, `c {"id":1,"v":1}`)
	if run.Alert("statement_in_binlog") == "" {
		f.Error("a change in statement format raised no alert")
	}
}

func testUnknownDDL(f *fixture) {
	f.exec("CREATE TABLE t (id INT); CREATE TABLE other (id INT)")
	run := f.startStreaming("table.exclude.list=.*other")
	f.exec("ALTER TABLE other ADD SYSTEM VERSIONING; INSERT INTO t VALUES (1); ALTER TABLE t ADD SYSTEM VERSIONING")
	f.wantFailure(run, "for the captured table "+f.database+".t: system versioning")
	f.wantEvents(run.Records, `c {"id":1}`)
}

func testSkippedTable(f *fixture) {
	f.exec("CREATE TABLE t (id INT); CREATE TABLE other (id INT)")
	run := f.startStreaming("inconsistent.schema.handling.mode=warn", "table.exclude.list=.*other",
		"skipped.operations=none")
	f.exec("SET sql_log_bin = 0; CREATE TABLE unknown (id INT); SET sql_log_bin = 1")
	f.exec("INSERT INTO unknown VALUES (1), (2); UPDATE unknown SET id = 3 WHERE id = 1; TRUNCATE unknown")
	f.exec("INSERT INTO other VALUES (4); INSERT INTO t VALUES (5)")
	f.wantEvents(run.Next(1), `c {"id":5}`)
	if count := run.SkipCount(connect.SkipConversion); count != 4 {
		f.Errorf("got %d skipped changes, want 4", count)
	}
}

func testTwoPhaseAlter(f *fixture) {
	f.exec("CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT); INSERT INTO t VALUES (1, 2, 2), (9, 2, 2)")
	run := f.startStreaming()
	const twoPhases = "SET binlog_alter_two_phase = ON; "
	f.wantError(f.try(twoPhases+"ALTER TABLE t MODIFY b INT AFTER id, ADD UNIQUE (a)"), "Duplicate")
	f.exec("INSERT INTO t VALUES (2, 10, 20)")
	f.wantEvents(run.Next(1), `c {"a":10,"b":20,"id":2}`)
	f.exec(twoPhases + "ALTER TABLE t ADD c INT FIRST; INSERT INTO t VALUES (30, 3, 10, 20)")
	f.wantEvents(run.Next(1), `c {"a":10,"b":20,"c":30,"id":3}`)
	run.Restart()
	f.exec("INSERT INTO t (id) VALUES (4)")
	f.wantEvents(run.Next(1), `c {"a":null,"b":null,"c":null,"id":4}`)
}

func testConditionalDDL(f *fixture) {
	m := newMirror(f)
	for _, statement := range []string{
		"CREATE TABLE t (id INT PRIMARY KEY, a INT, b TEXT)",
		"CREATE TABLE keyless (a INT NOT NULL, b INT NOT NULL, KEY k (a))",
		"CREATE DATABASE IF NOT EXISTS " + f.database,
		"CREATE TABLE IF NOT EXISTS t (other INT)",
		"CREATE TABLE IF NOT EXISTS t LIKE keyless",
		"ALTER TABLE t ADD PRIMARY KEY IF NOT EXISTS (a)",
		"ALTER TABLE t ADD IF NOT EXISTS a INT PRIMARY KEY",
		"ALTER TABLE t ADD IF NOT EXISTS a TEXT FIRST, ADD IF NOT EXISTS (b INT, c INT)",
		"ALTER TABLE t MODIFY IF EXISTS x INT FIRST, CHANGE IF EXISTS y a TEXT, DROP IF EXISTS z",
		"ALTER TABLE t RENAME COLUMN IF EXISTS x TO y, ALTER IF EXISTS z SET DEFAULT 1",
		"ALTER TABLE t DROP IF EXISTS c, ADD IF NOT EXISTS c TEXT",
		"ALTER TABLE t DROP IF EXISTS x, ADD IF NOT EXISTS x TEXT",
		"ALTER TABLE IF EXISTS missing RENAME TO t",
		"RENAME TABLE IF EXISTS missing TO t",
		"ALTER TABLE keyless ADD UNIQUE IF NOT EXISTS k (b)",
		"CREATE UNIQUE INDEX IF NOT EXISTS k ON keyless (b)",
		"ALTER TABLE keyless ADD PRIMARY KEY IF NOT EXISTS (b)",
		"ALTER TABLE keyless DROP PRIMARY KEY, ADD PRIMARY KEY IF NOT EXISTS (a)",
	} {
		before := m.applied
		m.apply(statement)
		if m.applied == before {
			f.Fatalf("the server rejected %s: %v", statement, f.try(statement))
		}
	}
}

// testShadowTable runs the statements of gh-ost and of pt-online-schema-change.
func testShadowTable(f *fixture) {
	f.exec("CREATE TABLE t (id INT PRIMARY KEY)")
	run := f.startStreaming(`table.include.list=.*\.t`, historyKey+".store.only.captured.tables.ddl=true")
	for i, shadow := range []string{"_t_gho", "__t_new"} {
		f.exec(fmt.Sprintf("CREATE TABLE %s LIKE t; ALTER TABLE %[1]s ADD c%d INT; INSERT INTO t (id) VALUES (1)",
			shadow, i))
		run.Next(1)
		run.Restart()
		f.exec("RENAME TABLE t TO _t_del, " + shadow + " TO t; DROP TABLE _t_del; INSERT INTO t (id) VALUES (2)")
		f.wantEvents(run.Next(1), []string{`c {"c0":null,"id":2}`, `c {"c0":null,"c1":null,"id":2}`}[i])
	}
}

// testLostValues covers what only the binlog can lose. test/interop/connect/values covers the other values.
func testLostValues(f *fixture) {
	run := f.startStreaming()
	f.exec("CREATE TABLE t (b BOOLEAN); TRUNCATE t; INSERT INTO t VALUES (2)")
	run.Next(1)
	for name, want := range map[string]string{"values_changed": ".t.b", "truncate_skipped": f.database + ".t"} {
		if got := run.Alert(name); !strings.Contains(got, want) {
			f.Errorf("the alert %s is %q, want one about %s", name, got, want)
		}
	}
}

func testSessionState(f *fixture) {
	f.exec("CREATE DATABASE " + f.database + "empty CHARSET cp1251")
	run := f.startStreaming("database.include.list=" + f.database + ".*")
	run.Restart()
	f.exec("SET NAMES latin1, sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES'; USE " + f.database + "empty;" +
		"CREATE TABLE \"t\" (\"\xe9\" ENUM('a\\'), v TEXT); INSERT INTO t VALUES (1, _utf8mb4 'да')")
	f.wantEvents(run.Next(1), `c {"v":"да","é":"a\\"}`)
}

func testTopicHistory(f *fixture) {
	worker, other := moldautest.Start(f), moldautest.Start(f)
	delete(f.config, historyKey)
	for i, cluster := range []*moldautest.Broker{worker, other} {
		topic := fmt.Sprint("history", i)
		run := connecttest.StartSource(f, Plugins()[0],
			f.with("snapshot.mode=no_data", historyTopicKey+"="+topic, historyServersKey+"="+cluster.Addrs()[0]),
			connecttest.WithCluster(connecttest.OpenCluster(worker.Addrs())))
		f.finishSnapshot(run)
		f.exec("CREATE TABLE t (a INT); INSERT INTO t VALUES (1)")
		run.Next(1)
		run.Crash()
		f.exec("INSERT INTO t VALUES (2); ALTER TABLE t CHANGE a b INT; INSERT INTO t VALUES (3); DROP TABLE t")
		run.Restart()
		f.wantEvents(run.Next(2), `c {"a":2}`, `c {"b":3}`)
		run.Crash()
		cluster.Records(topic, 1) // This fails unless the history is in that cluster.
	}
}

func testRecovery(f *fixture) {
	f.exec("CREATE TABLE t (id INT)")
	first := f.startStreaming()
	first.Crash()
	f.exec("INSERT INTO t VALUES (1)")
	offsets := connecttest.WithOffsets(first.Offsets...)
	f.wantFailure(connecttest.StartSource(f, Plugins()[0], f.with(), offsets), "set snapshot.mode=recovery")
	recovered := connecttest.StartSource(f, Plugins()[0], f.with("snapshot.mode=schema_only_recovery"), offsets)
	f.wantEvents(recovered.Next(1), `c {"id":1}`)
}

// testLargeValue uses a row that needs two packets of the protocol.
func testLargeValue(f *fixture) {
	const size = 17 << 20
	insert := fmt.Sprintf("INSERT INTO t VALUES (REPEAT('x', %d))", size)
	f.exec("CREATE TABLE t (v LONGBLOB);" + insert)
	run := f.startStreaming()
	f.exec(insert)
	run.Next(1)
	for _, record := range run.Records {
		if got, _ := field(record.Value.Value, "after", "v").([]byte); string(got) != strings.Repeat("x", size) {
			f.Errorf("got a value of %d bytes, want %d times x", len(got), size)
		}
	}
}

func testModes(f *fixture) {
	f.exec("CREATE TABLE t (id INT); INSERT INTO t VALUES (1)")
	always := f.startStreaming("snapshot.mode=always", "snapshot.locking.mode=extended")
	always.Restart()
	always.Next(1)
	always.Crash()
	f.wantEvents(always.Records, `r {"id":1}`, `r {"id":1}`)
	f.wantEvents(f.startStreaming("snapshot.mode=initial_only").Records, `r {"id":1}`)
	f.wantEvents(f.start("snapshot.mode=never").Next(1), `c {"id":1}`)
}

func testHeartbeats(f *fixture) {
	f.exec("CREATE TABLE t (id INT)")
	run := f.startStreaming("heartbeat.interval.ms=10", "heartbeat.action.query=INSERT INTO t VALUES (1)",
		"database.initial.statements=USE "+f.database)
	for topics := map[string]bool{}; !topics["__debezium-heartbeat.p"] || !topics["p."+f.database+".t"]; {
		for _, record := range run.Next(1) {
			topics[record.Topic] = true
		}
	}
}

// testFailover moves the connector to a server that has the same transactions at other positions.
func testFailover(f *fixture) {
	replica := dataserver.StartMariaDB(f, "--server-id=2", "--log-slave-updates")
	host, port, _ := net.SplitHostPort(f.server.Addr)
	start := f.query("@@gtid_binlog_pos", "DUAL")[0]
	replica.Exec(fmt.Sprintf("CREATE DATABASE %s; RESET MASTER; SET GLOBAL gtid_slave_pos = '%s'; CHANGE "+
		"MASTER TO master_host = '%s', master_port = %s, master_user = 'root', master_use_gtid = slave_pos;"+
		"START SLAVE",
		f.database, start, host, port))
	config := f.with("max.batch.size=1")
	before := connecttest.StartSource(f, Plugins()[0], config)
	f.finishSnapshot(before)
	f.exec(
		"CREATE TABLE t (a INT); INSERT INTO t VALUES (1), (2); ALTER TABLE t CHANGE a b INT; INSERT INTO t VALUES (3)",
	)
	f.wantEvents(before.Next(1), `c {"a":1}`)
	before.Crash()
	replica.Exec("DO MASTER_GTID_WAIT('" + f.query("@@gtid_binlog_pos", "DUAL")[0] + "')")
	_, config["database.port"], _ = net.SplitHostPort(replica.Addr)
	after := connecttest.StartSource(f, Plugins()[0], config, connecttest.WithOffsets(before.Offsets...))
	f.wantEvents(after.Next(2), `c {"a":2}`, `c {"b":3}`)
}

func testDryRun(f *fixture) {
	f.exec("CREATE TABLE t (id INT); INSERT INTO t VALUES (1)")
	delete(f.config, historyKey) // The run has no cluster, so it would fail if it used the topic.
	config := f.with(historyTopicKey+"=h", "include.schema.changes=true", "snapshot.mode=no_data")
	f.wantEvents(connecttest.StartSource(f, Plugins()[0], config, connecttest.WithDryRun()).Next(1), `r {"id":1}`)
}

func testTLS(f *fixture) {
	f.exec("CREATE USER secure IDENTIFIED BY 'secret' REQUIRE SSL; GRANT ALL ON *.* TO secure; CREATE TABLE t (id INT)")
	f.config["database.user"], f.config["database.password"] = "secure", "secret"
	trust := "database.ssl.truststore=" + f.query("@@datadir", "DUAL")[0] + "ca.pem"
	open := func(settings ...string) error {
		return connecttest.NewSourceRun(f, Plugins()[0], f.with(settings...)).Open()
	}
	f.wantError(open("database.ssl.mode=disabled"), "Access denied")
	f.wantError(open("database.ssl.mode=verify_ca"), "certificate")
	f.wantError(open("database.ssl.mode=verify_identity", trust), "certificate")
	run := f.startStreaming("database.ssl.mode=verify_ca", trust)
	f.exec("INSERT INTO t VALUES (1)")
	f.wantEvents(run.Next(1), `c {"id":1}`)
}

func testTableLocks(f *fixture) {
	f.exec("CREATE TABLE t (id INT); INSERT INTO t VALUES (1); CREATE USER hosted;" +
		"GRANT SELECT, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO hosted")
	f.config["database.user"] = "hosted"
	f.wantFailure(f.start(), "Grant the user RELOAD or LOCK TABLES")
	unlocked := f.startStreaming("snapshot.locking.mode=none")
	unlocked.Crash()
	f.exec("GRANT LOCK TABLES ON *.* TO hosted")
	locked := f.startStreaming()
	f.wantEvents(slices.Concat(unlocked.Records, locked.Records), `r {"id":1}`, `r {"id":1}`)
}

func testIncompleteRows(f *fixture) {
	f.exec("CREATE TABLE t (id INT PRIMARY KEY, v INT, b TEXT); INSERT INTO t VALUES (1, 1, 'large')")
	run := f.startStreaming("unavailable.value.placeholder=?")
	f.exec("SET binlog_row_image = NOBLOB; UPDATE t SET v = 2; SET binlog_row_image = MINIMAL; UPDATE t SET v = 3")
	f.wantFailure(run, "Set binlog_row_image=FULL")
	f.wantEvents(run.Records[1:], `u {"b":"?","id":1,"v":1} {"b":"?","id":1,"v":2}`)
	if alert := run.Alert("values_changed"); !strings.Contains(alert, ".t.b") {
		f.Errorf("the alert is %q", alert)
	}
}

// testSilence checks that the connector notices a server that hangs without closing the connection.
func testSilence(f *fixture) {
	f.exec("CREATE TABLE t (id INT PRIMARY KEY)")
	s, err := Plugins()[0].NewSource(connecttest.Config(f, Plugins()[0], f.with("connect.keep.alive.interval.ms=500")))
	if err != nil {
		f.Fatal(err)
	}
	plugin := Plugins()[0]
	plugin.NewSource = func(*connect.Config) (connect.Source, error) { return s, nil }
	run := connecttest.StartSource(f, plugin, f.with())
	f.finishSnapshot(run)
	f.exec("INSERT INTO t VALUES (1)")
	run.Next(1)
	f.server.Signal(syscall.SIGSTOP)
	_, err = s.Poll(f.Context())
	f.server.Signal(syscall.SIGCONT)
	if !connect.IsRetriable(err) {
		f.Fatalf("got the error %v, want a retriable one", err)
	}
	f.exec("DELETE FROM t")
	f.wantEvents(run.Next(2), `d {"id":1}`, tombstone)
}

// testSnapshotStartsOver moves unread rows before the place that an interrupted snapshot has reached.
func testSnapshotStartsOver(f *fixture) {
	for change, table := range map[string]string{
		"ALTER TABLE m CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_bin": "m",
		"ALTER TABLE m DROP PRIMARY KEY, ADD PRIMARY KEY (v)":                "m",
		"RENAME TABLE z TO a": "a",
	} {
		f.exec(`DROP TABLE IF EXISTS a, m, z; CREATE TABLE m (id CHAR PRIMARY KEY, v CHAR NOT NULL);
			INSERT INTO m VALUES ('a', 'b'), ('B', 'a'), ('c', 'c'); CREATE TABLE z AS SELECT * FROM m WHERE id = 'B'`)
		run := f.start("max.batch.size=1")
		run.Next(1)
		run.Crash()
		f.exec(change)
		run.Restart()
		next := run.Next(1)[0].Value.Value
		if got := fmt.Sprint(field(next, "source", "table"), field(next, "after", "id")); got != table+"B" {
			f.Errorf("after %s, the next table and key are %s, want %sB", change, got, table)
		}
		run.Crash()
	}
}

// testAmbiguousKeys uses sjis, whose code 0x5C becomes 0x815F after a conversion to Unicode and back.
func testAmbiguousKeys(f *fixture) {
	f.exec("CREATE TABLE t (id CHAR CHARSET sjis PRIMARY KEY); INSERT INTO t VALUES (_sjis X'5C'), ('^'), ('あ')")
	run := f.start("max.batch.size=1")
	run.Next(1)
	run.Restart()
	f.finishSnapshot(run)
	if got := summarize(run.Records); !slices.Contains(got, `r {"id":"^"}`) {
		f.Errorf("the snapshot lacks a row: %v", got)
	}
}
