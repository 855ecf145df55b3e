package dataserver

import (
	"database/sql"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"moldau.dev/moldau/internal/base/must"
)

// MySQL is a MySQL or MariaDB server that writes a binlog in row format. The user root has no password, and the
// database "test" exists.
type MySQL struct {
	*Process

	// Addr is the server's host and port.
	Addr string
	// DB is connected as root to the database "test". One call may contain several statements.
	DB *sql.DB
}

// StartMySQL starts a MySQL server. The options are added to its command line. For example, "--gtid-mode=ON" and
// "--enforce-gtid-consistency" enable GTIDs.
func StartMySQL(t testing.TB, options ...string) *MySQL {
	t.Helper()
	dir, server := Dir(t), Program(t, "mysql/bin/mysqld")
	common := append(mysqlOptions(dir), "--innodb-redo-log-capacity=8M")
	initializeMySQL(t, Command(dir, server, append(common, "--initialize-insecure")...))
	return startMySQL(t, dir, slices.Concat(common, []string{"--mysqlx=OFF"}, options),
		func(args ...string) *exec.Cmd { return Command(dir, server, args...) })
}

// StartMariaDB starts a MariaDB server from unpacked Debian packages. The options are added to its command line.
func StartMariaDB(t testing.TB, options ...string) *MySQL {
	t.Helper()
	dir, prefix := Dir(t), Program(t, "mariadb/usr")
	libraries, _ := filepath.Glob(filepath.Join(prefix, "lib", "*-linux-gnu"))
	command := func(program string, args ...string) *exec.Cmd {
		cmd := Command(dir, filepath.Join(prefix, program), args...)
		cmd.Env = append(cmd.Environ(), "LD_LIBRARY_PATH="+strings.Join(libraries, ":"))
		return cmd
	}
	common := append(mysqlOptions(dir), "--basedir="+prefix, "--innodb-log-file-size=8M")
	initializeMySQL(t, command("bin/mariadb-install-db",
		append(common, "--auth-root-authentication-method=normal", "--skip-test-db")...))
	return startMySQL(t, dir, slices.Concat(common, options),
		func(args ...string) *exec.Cmd { return command("sbin/mariadbd", args...) })
}

// mysqlOptions returns the options of a small and fast server. Its commits survive kill -9, but not a power failure.
func mysqlOptions(dir string) []string {
	return []string{
		"--no-defaults", "--datadir=" + filepath.Join(dir, "data"), "--tmpdir=" + dir,
		"--innodb-buffer-pool-size=32M", "--innodb-flush-log-at-trx-commit=2", "--innodb-flush-method=nosync",
		"--innodb-doublewrite=OFF", "--innodb-use-native-aio=OFF", "--sync-binlog=0",
	}
}

func initializeMySQL(t testing.TB, cmd *exec.Cmd) {
	t.Helper()
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd.Path, err, output)
	}
}

func startMySQL(t testing.TB, dir string, options []string, server func(...string) *exec.Cmd) *MySQL {
	t.Helper()
	m := &MySQL{Addr: FreeAddress(t)}
	host, port, _ := net.SplitHostPort(m.Addr)
	options = slices.Insert(
		options,
		1,
		"--bind-address="+host,
		"--port="+port,
		"--socket="+filepath.Join(dir, "socket"),
		"--server-id=1",
		"--log-bin=binlog",
		"--binlog-format=ROW",
		"--default-time-zone=+00:00",
		"--performance-schema=OFF",
	)
	admin := m.open(t, "")
	m.Process = Start(t, func() *exec.Cmd { return server(options...) }, admin.PingContext)
	if _, err := admin.ExecContext(t.Context(), "CREATE DATABASE test"); err != nil {
		t.Fatal(err)
	}
	m.DB = m.open(t, "test")
	return m
}

func (m *MySQL) open(t testing.TB, database string) *sql.DB {
	t.Helper()
	config := mysql.NewConfig()
	config.User, config.Net, config.Addr, config.DBName = "root", "tcp", m.Addr, database
	config.MultiStatements, config.Logger = true, &mysql.NopLogger{}
	connector, err := mysql.NewConnector(config)
	must.OK(t, err)
	db := sql.OpenDB(connector)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// Exec runs statements as root, and fails the test if one of them fails.
func (m *MySQL) Exec(statements string, args ...any) {
	m.t.Helper()
	if _, err := m.DB.ExecContext(m.t.Context(), statements, args...); err != nil {
		m.t.Fatalf("%.200s: %v", statements, err)
	}
}
