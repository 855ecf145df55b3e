//go:build e2e

package lake

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/moldau"
)

// waitTimeout limits each wait for the cluster.
const waitTimeout = 3 * time.Minute

// cluster consists of nodes that are brokers and controllers, and that share a store.
type cluster struct {
	*moldau.Cluster
	t      *testing.T
	client *kgo.Client
	store  string
	// catalog and registry are URLs. They belong to the first node, unless a test changes them.
	catalog, registry string
}

func startCluster(t *testing.T, size int, overrides ...string) *cluster {
	t.Helper()
	return startClusterWith(t, size, nil, overrides...)
}

// startClusterWith is like startCluster, and also sets environment variables.
func startClusterWith(t *testing.T, size int, environ []string, overrides ...string) *cluster {
	t.Helper()
	web, registries := testport.Addresses(t, size), testport.Addresses(t, size)
	c := &cluster{
		t: t, store: t.TempDir(), catalog: "http://" + web[0] + "/iceberg", registry: "http://" + registries[0],
	}
	c.Cluster = moldau.NewCluster(t, size, moldau.Options{Binary: binary, Environ: environ, Overrides: append([]string{
		"moldau.rest.listener=", "moldau.store.url=file://" + c.store,
		"transaction.state.log.num.partitions=3",
	}, overrides...)})
	for i, n := range c.Nodes {
		n.Overrides = append(n.Overrides, "moldau.http.listener="+web[i], "moldau.registry.listener="+registries[i])
	}
	c.Start()
	c.client = c.newClient()
	t.Cleanup(c.client.Close)
	return c
}

// newClient returns a client that leaves the choice of partitions to the caller. The caller must close it.
func (c *cluster) newClient(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.Brokers...), kgo.RetryTimeout(waitTimeout),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))...)
	if err != nil {
		panic(err) // The options are invalid.
	}
	return client
}

// call sends an HTTP request, and decodes the JSON response into out.
func (c *cluster) call(method, url, body string, out any) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return errors.Join(err, fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, text))
	}
	return json.Unmarshal(text, out)
}

// topic is a topic and its table.
type topic struct {
	*cluster
	name string
	// ends maps a partition to the offset after the last record from produce.
	ends map[int32]int64
}

// createTopic creates a topic without a table. Each setting has the form key=value.
func (c *cluster) createTopic(name string, partitions int32, settings ...string) *topic {
	c.t.Helper()
	configs := map[string]*string{"iceberg.commit.interval.ms": new("100"), "retention.ms": new("-1")}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		configs[key] = &value
	}
	must.Eventually(c.t, "the creation of "+name, func() error {
		_, err := kadm.NewClient(c.client).CreateTopic(c.t.Context(), partitions, int16(len(c.Nodes)), configs, name)
		return err
	})
	return &topic{c, name, map[int32]int64{}}
}

func (p *topic) set(key, value string) {
	p.t.Helper()
	must.Eventually(p.t, "the change of "+key, func() error {
		results, err := kadm.NewClient(p.client).AlterTopicConfigs(p.t.Context(),
			[]kadm.AlterConfig{{Name: key, Value: &value}}, p.name)
		if err != nil {
			return err
		}
		return results[0].Err
	})
}

// register adds a schema for the topic's values, and returns the prefix of the values that use it.
func (p *topic) register(schemaType, schema string) []byte {
	p.t.Helper()
	var result struct{ ID int }
	must.Eventually(p.t, "the registration of a schema", func() error {
		return p.call(http.MethodPost, p.registry+"/subjects/"+p.name+"-value/versions",
			toJSON(object{"schemaType": schemaType, "schema": schema}), &result)
	})
	return []byte{0, 0, 0, byte(result.ID >> 8), byte(result.ID)}
}

// produce writes the records in one batch for each partition, so that they reach the table together.
func (p *topic) produce(records ...*kgo.Record) {
	p.t.Helper()
	client := p.newClient(kgo.ManualFlushing(), kgo.DefaultProduceTopic(p.name))
	defer client.Close()
	ctx, cancel := context.WithTimeout(p.t.Context(), waitTimeout)
	defer cancel()
	promise := kgo.AbortingFirstErrPromise(client)
	for _, r := range records {
		client.Produce(ctx, r, promise.Promise())
	}
	must.OK(p.t, errors.Join(client.Flush(ctx), promise.Err()))
	for _, r := range records {
		p.ends[r.Partition] = r.Offset + 1
	}
}

func (p *topic) query() query { return query{Catalog: p.catalog, Table: p.name} }

type snapshot struct {
	ID       int64 `json:"snapshot-id"`
	Sequence int64 `json:"sequence-number"`
	Summary  map[string]string
}

func (s snapshot) count(key string) int {
	n, _ := strconv.Atoi(s.Summary[key]) // A missing number is 0.
	return n
}

func (s snapshot) isMerge() bool { return s.count("deleted-data-files") > 0 }

// covers reports whether the snapshot has the records below the given offsets.
func (s snapshot) covers(ends map[int32]int64) bool {
	var offsets map[int32]int64
	_ = json.Unmarshal([]byte(s.Summary["moldau.offsets"]), &offsets) // A snapshot without offsets covers nothing.
	for partition, end := range ends {
		if offsets[partition] < end {
			return false
		}
	}
	return true
}

// awaitSnapshot returns the oldest retained snapshot that is accepted, as soon as there is one.
func (p *topic) awaitSnapshot(goal string, accept func(snapshot) bool) (found snapshot) {
	p.t.Helper()
	must.Eventually(p.t, goal, func() error {
		all, err := p.snapshots()
		if err != nil {
			return err
		}
		i := slices.IndexFunc(all, accept)
		if i < 0 {
			return fmt.Errorf("the current snapshot is %v", all[len(all)-1])
		}
		found = all[i]
		return nil
	})
	return found
}

// snapshots returns the table's snapshots, beginning with the oldest. It fails if there is none.
func (p *topic) snapshots() ([]snapshot, error) {
	var table struct {
		Metadata struct{ Snapshots []snapshot }
	}
	if err := p.call(http.MethodGet, p.catalog+"/v1/namespaces/moldau/tables/"+p.name, "", &table); err != nil {
		return nil, err
	}
	all := table.Metadata.Snapshots
	if len(all) == 0 {
		return nil, errors.New("the table has no snapshot")
	}
	slices.SortFunc(all, func(a, b snapshot) int { return cmp.Compare(a.Sequence, b.Sequence) })
	return all, nil
}

// awaitRows returns the first snapshot that has all records from produce.
func (p *topic) awaitRows() snapshot {
	p.t.Helper()
	return p.awaitSnapshot("the rows of "+p.name, func(s snapshot) bool { return s.covers(p.ends) })
}

// awaitMerge returns the first merge after a sequence number.
func (p *topic) awaitMerge(after int64) snapshot {
	p.t.Helper()
	return p.awaitSnapshot("a merge of "+p.name, func(s snapshot) bool { return s.Sequence > after && s.isMerge() })
}

// dataFiles returns the paths of the table's Parquet files in a directory store.
func (p *topic) dataFiles() (paths []string) {
	_ = filepath.WalkDir(filepath.Join(p.store, "iceberg", p.name), func(path string, _ fs.DirEntry, _ error) error {
		if strings.HasSuffix(path, ".parquet") {
			paths = append(paths, path)
		}
		return nil // The brokers may delete files during the walk.
	})
	return paths
}

// awaitCleanup waits until the table has all rows in at most maxFiles files, its first snapshot has expired, and the
// store has no other data files. It then raises the retention, so that a slow reader cannot lose its snapshot.
func (p *topic) awaitCleanup(maxFiles int) (current snapshot) {
	p.t.Helper()
	must.Eventually(p.t, "the removal of unused files", func() error {
		all, err := p.snapshots()
		if err != nil {
			return err
		}
		current = all[len(all)-1]
		stored, used := len(p.dataFiles()), current.count("total-data-files")
		if !current.covers(p.ends) || all[0].Sequence == 1 || stored != used || used > maxFiles {
			return fmt.Errorf("the store has %d data files, and the snapshots are %v", stored, all)
		}
		return nil
	})
	p.set("iceberg.snapshot.retention.ms", "3600000")
	return current
}
