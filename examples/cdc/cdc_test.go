//go:build e2e

package cdc

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/test/harness/dataserver"
	"moldau.dev/moldau/test/harness/moldau"
)

var binary string

func TestMain(m *testing.M) { os.Exit(moldau.Main(m, &binary)) }

// TestTablesConvergeAfterKills runs the script, and then kills the node and the database while changes flow.
func TestTablesConvergeAfterKills(t *testing.T) {
	server := dataserver.StartPostgres(t)
	kafka, controller, connect := dataserver.FreeAddress(t), dataserver.FreeAddress(t), dataserver.FreeAddress(t)
	options := moldau.Options{Binary: binary, Dir: t.TempDir(), Overrides: []string{
		"listeners=PLAINTEXT://" + kafka + ",CONTROLLER://" + controller,
		"moldau.connect.listener=" + connect,
		"moldau.sql.listener=",
	}}
	start := func() *moldau.Process {
		node, err := moldau.Start(t.Context(), options)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(node.Kill)
		return node
	}
	node := start()
	runScript(t, server, "MOLDAU_BROKERS="+node.Addr(), "MOLDAU_CONNECT=http://"+connect)

	const rounds, rows = 3, 10_000
	for round := 1; round <= rounds; round++ {
		server.Exec(t, "shop", fmt.Sprintf(`INSERT INTO orders SELECT i, md5(i::text), 1 FROM generate_series(%d, %d) i;
			UPDATE orders SET quantity = quantity + 1 WHERE id %% 7 = 0; DELETE FROM orders WHERE id %% 11 = %d`,
			round*rows, (round+1)*rows-1, round))
		await(t, node, func() bool {
			return len(
				server.Exec(t, "reports", fmt.Sprint("SELECT FROM orders WHERE id >= ", round*rows, " LIMIT 1")),
			) > 0
		})
		if round == 2 {
			server.Restart()
		} else {
			node.Kill()
			node = start()
		}
	}
	server.Exec(t, "shop", "INSERT INTO orders VALUES (0, 'last', 0)")
	await(t, node, func() bool { return len(server.Exec(t, "reports", "SELECT FROM orders WHERE id = 0")) > 0 })
	const all = "SELECT id, item, quantity FROM orders ORDER BY id"
	if diff := cmp.Diff(server.Exec(t, "shop", all), server.Exec(t, "reports", all)); diff != "" {
		t.Errorf("the tables differ (-shop +reports):\n%s", diff)
	}
}

func runScript(t *testing.T, server *dataserver.Postgres, environment ...string) {
	t.Helper()
	path := []string{
		filepath.Dir(binary),
		filepath.Dir(dataserver.Program(t, "postgresql/bin/psql")),
		os.Getenv("PATH"),
	}
	script := exec.CommandContext(t.Context(), "./run.sh")
	script.Env = append(environment, "PATH="+strings.Join(path, ":"), "PGHOST="+server.Host, "PGPORT="+server.Port,
		"PGUSER=postgres", "PGPASSWORD="+dataserver.PostgresPassword)
	if output, err := script.CombinedOutput(); err != nil ||
		!strings.HasSuffix(string(output), "1|tea|3\n3|cocoa|1\n") {
		t.Fatalf("the script ended with the error %v:\n%s", err, output)
	}
}

func await(t *testing.T, node *moldau.Process, isTrue func() bool) {
	t.Helper()
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for deadline := time.Now().Add(3 * time.Minute); !isTrue(); <-ticker.C {
		if time.Now().After(deadline) {
			t.Fatalf("the changes have not arrived. The node has logged:\n%s", node.Output())
		}
	}
}
