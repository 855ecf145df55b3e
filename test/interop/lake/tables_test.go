//go:build e2e

package lake

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/storeserver"
)

// startJavaCatalog starts Iceberg's REST catalog, and returns its URL.
func startJavaCatalog(t *testing.T) string {
	t.Helper()
	args := java("org.apache.iceberg.rest.CatalogServer", t.TempDir())
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Stderr = os.Stderr
	_, err := cmd.StdinPipe() // The server runs as long as its input is open.
	must.OK(t, err)
	out, err := cmd.StdoutPipe()
	must.OK(t, err)
	must.OK(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	url, err := bufio.NewReader(out).ReadString('\n')
	must.OK(t, err)
	return strings.TrimSpace(url)
}

// writeAllVersions writes events with each schema until their files are merged, and describes them.
func writeAllVersions(p *topic) (facts []string) {
	p.t.Helper()
	e := newEvents(p)
	for version := range eventFields {
		e.version.Store(int64(version))
		var first snapshot
		for round := range 3 {
			p.produce(e.next()...)
			if s := p.awaitRows(); round == 0 {
				first = s
			}
		}
		p.awaitMerge(first.Sequence)
	}
	return consumeEvents(p)
}

func TestExternalCatalog(t *testing.T) {
	t.Parallel()
	url := startJavaCatalog(t)
	c := startCluster(t, 1, "moldau.iceberg.catalog.url="+url)
	c.catalog = url
	p := c.createTopic("events", eventPartitions, "iceberg.enable=true")
	want := writeAllVersions(p)
	expect(t, allReaders, p.query(), want, describeEventRow)

	plantOrphan(p)
	p.set("iceberg.snapshot.retention.ms", "1000")
	p.awaitCleanup(maxEventFiles)
	expect(t, allReaders, p.query(), want, describeEventRow)
}

func TestTableMovesToExternalCatalog(t *testing.T) {
	t.Parallel()
	url := startJavaCatalog(t)
	c := startCluster(t, 1)
	p := c.createTopic("events", eventPartitions, "iceberg.enable=true")
	e := newEvents(p)
	p.produce(e.next()...)
	before := p.awaitRows()

	c.Nodes[0].Kill()
	c.Nodes[0].Overrides = append(c.Nodes[0].Overrides, "moldau.iceberg.catalog.url="+url)
	c.catalog = url
	c.Nodes[0].Start()
	var file string
	must.Eventually(c.t, "the advice to register the table", func() error {
		m := regexp.MustCompile(`register the metadata file (\S+)`).FindStringSubmatch(c.Nodes[0].Output())
		if m == nil {
			return errors.New("it is not in the log")
		}
		file = m[1]
		return nil
	})
	must.OK(t, c.call(http.MethodPost, url+"/v1/namespaces", `{"namespace":["moldau"]}`, new(any)))
	must.OK(t, c.call(http.MethodPost, url+"/v1/namespaces/moldau/register",
		toJSON(object{"name": p.name, "metadata-location": file}), new(any)))

	p.produce(e.next()...)
	p.awaitRows()
	p.awaitSnapshot("a snapshot from the built-in catalog", func(s snapshot) bool { return s.ID == before.ID })
	expect(t, allReaders, p.query(), consumeEvents(p), describeEventRow)
}

// The Java library is left out, because it would need the large SDK of AWS.
func TestTableInS3(t *testing.T) {
	t.Parallel()
	server := storeserver.StartMinIO(t)
	p := startClusterWith(t, 1, server.Env, "moldau.store.url="+server.URL("lake")).
		createTopic("events", eventPartitions, "iceberg.enable=true")
	want := writeAllVersions(p)
	q := p.query()
	q.S3 = map[string]string{"endpoint": server.Endpoint, "user": storeserver.User, "secret": storeserver.Secret}
	expect(t, []*reader{duckDB, pyIceberg}, q, want, describeEventRow)
}

func TestUpserts(t *testing.T) {
	t.Parallel()
	p := startCluster(t, 1).createTopic("accounts", 1, "iceberg.enable=true", "iceberg.mode=upsert")
	describe := func(row object) []string { return []string{fmt.Sprint(row["_key"], " ", row["value"])} }
	values := map[string]string{}
	var want []string
	var last snapshot
	for round := range 3 {
		// Each round changes some keys twice, deletes some, and brings back some that were deleted.
		var records []*kgo.Record
		for i := range 60 {
			r := &kgo.Record{Key: fmt.Append(nil, "key\xff", (i*(round+1))%50)}
			key := base64.StdEncoding.EncodeToString(r.Key)
			delete(values, key)
			if (i+round)%4 != 0 {
				values[key] = fmt.Sprint("value ", round, " ", i)
				r.Value = []byte(values[key])
			}
			records = append(records, r)
		}
		p.produce(records...)
		want = nil
		for key, value := range values {
			want = append(want, key+" "+value)
		}
		last = p.awaitRows()
		if round > 0 && last.count("total-delete-files") == 0 {
			t.Fatalf("the snapshot has no delete files: %v", last)
		}
		q := p.query()
		q.Snapshot = last.ID
		expect(t, []*reader{duckDB, javaAPI}, q, want, describe) // PyIceberg cannot apply equality deletes.
	}
	p.awaitSnapshot("the removal of the delete files", func(s snapshot) bool {
		return s.Sequence > last.Sequence && s.count("total-delete-files") == 0
	})
	expect(t, allReaders, p.query(), want, describe)
}
