package arch

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// importRule forbids the packages in one set of directories to import the packages in another. Each path also stands
// for everything below it, and the empty path stands for all packages. The rules do not apply to test files.
type importRule struct {
	in, except []string
	forbidden  []string
	reason     string
}

// importRules lists the imports that are forbidden between packages. Together with TestSubsystemsHaveNoImportCycle, it
// keeps the subsystems decoupled. Do not change a rule only to make a build pass.
var importRules = []importRule{
	{
		in:        []string{""},
		except:    []string{"internal/cli", "cmd", "test"},
		forbidden: []string{"internal/cli", "github.com/spf13"},
		reason:    "only the command line deals with flags and terminals; call internal/client/admin instead",
	},
	{
		in:        []string{"broker/internal"},
		except:    []string{"broker/internal/node"},
		forbidden: []string{"internal/service"},
		reason:    "only package node and its httpgateway link the broker with the HTTP services",
	},
	{
		in:        []string{"internal"},
		except:    []string{"internal/cli", "internal/service/servicetest"},
		forbidden: []string{"broker", "moldautest"},
		reason:    "services and clients use only the Kafka protocol, so that they also work with Apache Kafka",
	},
	{
		in:        []string{"internal/sql", "internal/service/sql", "internal/streams", "internal/lake"},
		forbidden: []string{"internal/connect"},
		reason:    "code that is shared with Connect belongs in internal/schema or internal/client",
	},
	{
		in:        []string{"internal/base"},
		forbidden: []string{"internal/kafka", "internal/security", "internal/schema", "internal/client"},
		reason:    "the base packages know nothing about Kafka",
	},
	{
		in:        []string{"broker/internal/storage"},
		forbidden: []string{"broker/internal/metadata", "broker/internal/network", "broker/internal/network/peer"},
		reason:    "storage knows only the local disks",
	},
	{
		in:        []string{""},
		except:    []string{"internal/cli", "test"},
		forbidden: []string{"broker/offline"},
		reason:    "broker/offline exposes internal types, and is exported only for the command line",
	},
	{
		in:        []string{""},
		except:    []string{"test"},
		forbidden: []string{"test"},
		reason:    "the test harnesses are not part of the product",
	},
}

func TestPackagesHaveNoForbiddenImports(t *testing.T) {
	for name, p := range readPackages(t) {
		for _, rule := range importRules {
			if !IsBelow(name, rule.in) || IsBelow(name, rule.except) {
				continue
			}
			for imported, file := range p.imports {
				if IsBelow(imported, rule.forbidden) {
					t.Errorf("%s must not import %s: %s", file, imported, rule.reason)
				}
			}
		}
	}
}

// Programs that embed a broker or use package streams compile everything that it imports, directly or not.
func TestEmbeddedBrokerLinksNoCloudSDK(t *testing.T) {
	checkNotLinked(t, HeavyLibraries, "pass the client in nodehooks.Hooks instead", "broker", "moldautest", "streams")
}

// The state store is large, and only the programs that process streams need it.
func TestEmbeddedBrokerLinksNoPebble(t *testing.T) {
	runtime := []string{"github.com/cockroachdb/pebble", "internal/streams/state", "internal/streams/instance"}
	checkNotLinked(t, runtime, "use internal/streams/plan or internal/sql/api instead", "broker", "moldautest")
}

// The key tables change often, and each change rebuilds and reruns the tests of every package that depends on them.
func TestLibrariesDoNotDependOnKeyTables(t *testing.T) {
	checkNotLinked(t, []string{"internal/kafka/config"}, "pass the settings in a struct, like those of saslconfig",
		"broker/internal/network/peer", "broker/internal/storage/checkpoint", "broker/internal/remote/tiering/metalog",
		"internal/lake", "internal/objstore/cloud", "internal/schema/serde", "internal/security/sasl",
		"internal/sql/engine", "internal/sql/pgwire", "internal/sql/restapi", "internal/sql/sqltest", "streams")
}

// A team's worker links only the connectors whose packages it imports.
func TestConnectWorkerLinksOnlyTheChosenConnectors(t *testing.T) {
	const hint = "a worker must get a connector only from its own package below connectworker"
	packages := readPackages(t)
	var connectors []string
	for imported := range packages["internal/connect/builtin"].imports {
		if IsBelow(imported, []string{"internal/connect/connectors"}) {
			connectors = append(connectors, imported)
		} else if packages["connectworker"].imports[imported] == "" && imported != "internal/connect/catalog" {
			t.Errorf("connectworker lacks the built-in plug-ins of %s", imported)
		}
	}
	drivers := []string{
		"github.com/jackc", "github.com/go-sql-driver", "github.com/go-mysql-org", "go.mongodb.org",
		"github.com/eclipse", "github.com/minio", "github.com/parquet-go", "go.opentelemetry.io",
	}
	checkNotLinked(t, slices.Concat(connectors, drivers), hint, "connectworker")

	for _, connector := range connectors {
		public := "connectworker/" + strings.Replace(path.Base(connector), "objectstore", "s3", 1)
		if p := packages[public]; p == nil || p.imports[connector] == "" {
			t.Errorf("add the package %s, which returns the plug-ins of %s", public, connector)
		}
		others := slices.DeleteFunc(slices.Clone(connectors), func(other string) bool {
			// The change capture of PostgreSQL opens its connections through package jdbc.
			return other == connector || path.Base(connector) == "postgres" && path.Base(other) == "jdbc"
		})
		checkNotLinked(t, others, hint, public)
	}
}

// checkNotLinked fails the test if one of the roots imports a forbidden package, directly or not.
func checkNotLinked(t *testing.T, forbidden []string, hint string, roots ...string) {
	packages, seen := readPackages(t), map[string]bool{}
	var visit func(path []string)
	visit = func(path []string) {
		name := path[len(path)-1]
		if IsBelow(name, forbidden) {
			t.Errorf("%s: %s", strings.Join(path, " imports "), hint)
		}
		if p := packages[name]; p != nil && !seen[name] {
			seen[name] = true
			for imported := range p.imports {
				visit(append(path, imported))
			}
		}
	}
	for _, name := range roots {
		visit([]string{name})
	}
}

// subsystem returns the directory of the subsystem that a package belongs to. Each child of broker/internal, broker and
// internal is a subsystem, and so is each other top-level directory.
func subsystem(name string) string {
	parts := strings.Split(name, "/")
	depth := 1
	if IsBelow(name, []string{"broker/internal"}) {
		depth = 3
	} else if IsBelow(name, []string{"broker", "internal"}) {
		depth = 2
	}
	return strings.Join(parts[:min(depth, len(parts))], "/")
}

// subsystemImports returns the import graph of the subsystems. The entry graph[a][b] is the name of one file in
// subsystem a that imports subsystem b. Test helper packages, such as servicetest, are left out because they may start
// a whole broker.
func subsystemImports(packages map[string]*pkg) map[string]map[string]string {
	graph := map[string]map[string]string{}
	for name, p := range packages {
		from := subsystem(name)
		if graph[from] == nil {
			graph[from] = map[string]string{}
		}
		if name != from && strings.HasSuffix(name, "test") {
			continue
		}
		for imported, file := range p.imports {
			if to := subsystem(imported); packages[imported] != nil && to != from {
				graph[from][to] = file
			}
		}
	}
	return graph
}

// The compiler rejects import cycles between packages. It does not detect cycles between subsystems, which are
// directories of related packages.
func TestSubsystemsHaveNoImportCycle(t *testing.T) {
	graph := subsystemImports(readPackages(t))
	finished := map[string]bool{}
	var visit func(path, files []string)
	visit = func(path, files []string) {
		from := path[len(path)-1]
		if start := slices.Index(path, from); start < len(path)-1 {
			t.Errorf("import cycle %s, through %v", strings.Join(path[start:], " -> "), files[start:])
			return
		}
		if finished[from] {
			return
		}
		for _, to := range slices.Sorted(maps.Keys(graph[from])) {
			visit(append(path, to), append(files, graph[from][to]))
		}
		finished[from] = true
	}
	for _, name := range slices.Sorted(maps.Keys(graph)) {
		visit([]string{name}, nil)
	}
}
