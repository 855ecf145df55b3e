//go:build e2e

package pipeline

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"moldau.dev/moldau/test/harness/dataserver"
	"moldau.dev/moldau/test/harness/moldau"
)

var (
	binary string
	kills  = flag.Int("kills", len(faults()), "the number of faults; each kind occurs once before any is repeated")
	logs   = flag.String("logs", "", "the `directory` for the logs of the nodes; by default they are deleted")
)

func TestMain(m *testing.M) { os.Exit(moldau.Main(m, &binary)) }

// timeout limits each step.
const timeout = 3 * time.Minute

// pipeline holds all servers. The connectors reach each of them through one of the proxies.
type pipeline struct {
	t              *testing.T
	nodes          []*node
	source, mirror *dataserver.Postgres
	history        *dataserver.MySQL
	proxies        []*dataserver.Proxy
}

func TestChangesArriveExactlyOnceDespiteFaults(t *testing.T) {
	p := &pipeline{t: t}
	p.startNodes()
	p.source, p.mirror = dataserver.StartPostgres(t, "enable_sort=off"), dataserver.StartPostgres(t)
	p.history = dataserver.StartMySQL(t)
	p.createTables()

	source := p.proxy(p.source.Addr)
	resumeSnapshots := source.HoldAt(t.Context(), lastThird)
	p.createConnectors(source.Addr)
	// A row in each target proves that each source has stored an offset, and will therefore stream all later changes.
	p.awaitProgress(positions{})
	stopLoad := p.startLoad()
	p.await("the first changes", func() error {
		_, err := p.queryInt(p.source, "SELECT n FROM journal OFFSET 20 LIMIT 1")
		return err
	})
	p.killTaskOf(jsonSource)
	p.killTaskOf(avroSource)
	resumeSnapshots()

	for i, f := range schedule(*kills) {
		if i == *kills/2 {
			p.addColumn()
		}
		began := time.Now()
		f.inject(p)
		ended := time.Now()
		// Let every other fault hit the recovery from the previous one.
		if i%2 == 0 {
			p.awaitProgress(p.positions())
		}
		t.Logf("%s %s: took %.1f s, then waited %.1f s", began.Format(time.TimeOnly), f.name,
			ended.Sub(began).Seconds(), time.Since(ended).Seconds())
	}
	p.addColumn()
	stopLoad()
	p.check()
}

// schedule returns count faults, as a sequence of random permutations of all kinds.
func schedule(count int) (planned []fault) {
	for len(planned) < count {
		kinds := faults()
		rand.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
		planned = append(planned, kinds...)
	}
	return planned[:count]
}

// await polls until check returns nil.
func (p *pipeline) await(what string, check func() error) {
	p.t.Helper()
	for deadline := time.Now().Add(timeout); ; time.Sleep(100 * time.Millisecond) {
		if err := check(); err == nil {
			return
		} else if time.Now().After(deadline) {
			p.t.Fatalf("timed out waiting for %s: %v\n%s", what, err, p.explain())
		}
	}
}

// positions holds a number for each target, which changes with almost every write. It is 0 for an empty target.
type positions struct{ mirror, history int64 }

func (p *pipeline) positions() (at positions) {
	// A query fails if its table does not exist yet, or its connection was opened before a restart.
	at.mirror, _ = p.queryInt(p.mirror, "SELECT sum(version)::bigint FROM items")
	_ = p.history.DB.QueryRow("SELECT max(arrival) FROM items").Scan(&at.history)
	return at
}

// awaitProgress waits until both targets have left the given positions.
func (p *pipeline) awaitProgress(from positions) {
	p.t.Helper()
	p.await("a change in both targets", func() error {
		if at := p.positions(); at.mirror == from.mirror || at.history == from.history {
			return fmt.Errorf("the positions were %+v, and are %+v", from, at)
		}
		return nil
	})
}

func (p *pipeline) context() context.Context {
	ctx, cancel := context.WithTimeout(p.t.Context(), timeout)
	p.t.Cleanup(cancel)
	return ctx
}
