//go:build e2e

package jdbc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/test/harness/dataserver"
)

// server is a database server. Each test has its own database in it.
type server struct {
	scheme, addr, user, password string
	restart                      func()
	databases                    int
}

func TestPostgres(t *testing.T) {
	ca, keyStore := dataserver.Certificate(t)
	p := dataserver.StartPostgres(t, "ssl=on", "ssl_cert_file="+keyStore, "ssl_key_file="+keyStore, "ssl_ca_file="+ca)
	s := &server{"postgresql", p.Addr, "postgres", dataserver.PostgresPassword, p.Restart, 0}
	runAll(t, s)
	f := s.newFixture(t)
	f.checkTLS("sslmode=verify-full", "sslmode=verify-ca", "sslrootcert="+ca)
	f.password += "&sslcert=" + keyStore + "&sslkey=" + keyStore
	f.use(f.database)
	f.wantRows("SELECT client_dn FROM pg_stat_ssl WHERE pid = pg_backend_pid()", "/CN=server")
}

func TestMySQL(t *testing.T) {
	ca, keyStore := dataserver.Certificate(t)
	m := dataserver.StartMySQL(t, "--ssl-cert="+keyStore, "--ssl-key="+keyStore)
	s := &server{"mysql", m.Addr, "root", "", m.Restart, 0}
	runAll(t, s)
	s.newFixture(t).checkTLS("sslMode=VERIFY_IDENTITY", "sslMode=VERIFY_CA", "trustCertificateKeyStoreUrl=file:"+ca)
}

// checkTLS connects with combinations of the given URL parameters.
func (f *fixture) checkTLS(verifyHost, verifyCA, trust string) {
	otherName := f.url(strings.Replace(f.addr, "127.0.0.1", "localhost", 1))
	for url, want := range map[string]string{
		f.url(f.addr) + "&" + verifyHost + "&" + trust: "",
		otherName + "&" + verifyHost + "&" + trust:     "certificate",
		otherName + "&" + verifyCA + "&" + trust:       "",
		otherName + "&" + verifyCA:                     "certificate",
	} {
		s, err := newSink(confluent, connecttest.Config(f, Plugins()[confluent], settings{urlSetting: url}))
		if err == nil {
			err = s.(connect.Checker).Check(f.Context())
		}
		wantError(f.T, err, want)
	}
}

func TestMariaDB(t *testing.T) {
	m := dataserver.StartMariaDB(t)
	runAll(t, &server{"mariadb", m.Addr, "root", "", m.Restart, 0})
}

func runAll(t *testing.T, s *server) {
	for _, tests := range []map[string]func(*fixture){sinkTests(), sourceTests()} {
		for name, test := range tests {
			t.Run(name, func(t *testing.T) { test(s.newFixture(t)) })
		}
	}
}

// fixture is an empty database.
type fixture struct {
	*testing.T
	*server
	database string
	db       database
	// topicID is the ID that sinks get for every topic.
	topicID string
}

func (s *server) newFixture(t *testing.T) *fixture {
	s.databases++
	f := &fixture{T: t, server: s, topicID: "first"}
	name := fmt.Sprint("db", s.databases)
	f.use("")
	f.exec("CREATE DATABASE " + name + choose(f.db, "", " CHARACTER SET utf8mb4"))
	f.use(name)
	return f
}

func (f *fixture) use(database string) {
	f.database = database
	var err error
	if f.db, err = newDatabase(confluent, connecttest.Config(f, Plugins()[confluent], f.settings())); err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) url(addr string) string {
	return fmt.Sprintf("jdbc:%s://%s/%s?user=%s&password=%s", f.scheme, addr, f.database, f.user, f.password)
}

func (f *fixture) settings(pairs ...string) settings {
	return with(settings{urlSetting: f.url(f.addr)}, pairs...)
}

// exec runs statements in a new session. It returns the rows of the last one, with | between the values.
func (f *fixture) exec(statements ...string) (rows []string) {
	f.Helper()
	session, err := f.db.connect(f.Context())
	if err != nil {
		f.Fatal(err)
	}
	defer session.close()
	for _, sql := range statements {
		result, err := session.queryAll(f.Context(), sql)
		if err != nil {
			f.Fatalf("%s: %v", sql, err)
		}
		rows = mapEach(result, func(row []string) string { return strings.Join(row, "|") })
	}
	return rows
}

func (f *fixture) wantRows(query string, want ...string) {
	f.Helper()
	f.wantEqual(append([]string{}, want...), f.exec(query))
}

func (f *fixture) wantEqual(want, got any) {
	f.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		f.Errorf("(-want +got):\n%s", diff)
	}
}

func (f *fixture) startSink(v vendor, pairs ...string) *connecttest.SinkRun {
	f.Helper()
	run := connecttest.StartSink(f, Plugins()[v], f.settings(pairs...))
	run.TopicID = f.topicID
	return run
}
