//go:build e2e

package elasticsearch

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/test/harness/dataserver"
)

// openSearch is a server that the connectors reach through a proxy.
type openSearch struct {
	*dataserver.OpenSearch
	proxy *dataserver.Proxy
}

func (s openSearch) start(t *testing.T, vendor int, extra settings) *connecttest.SinkRun {
	config := settings{"connection.url": "http://" + s.proxy.Addr}
	maps.Copy(config, extra)
	return connecttest.StartSink(t, Plugins()[vendor], config)
}

// check compares the documents of an index with JSON texts, by ID.
func (s openSearch) check(t *testing.T, index string, want map[string]string) {
	t.Helper()
	s.Do(t, http.MethodPost, "/"+index+"/_refresh", "")
	var response struct {
		Hits struct {
			Hits []struct {
				ID     string          `json:"_id"`
				Source json.RawMessage `json:"_source"`
			}
		}
	}
	if err := json.Unmarshal(s.Do(t, http.MethodGet, "/"+index+"/_search?size=10000", ""), &response); err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, hit := range response.Hits.Hits {
		got[hit.ID] = connecttest.Text(must.Get(converters.ParseJSON(hit.Source))(t))
	}
	if diff := cmp.Diff(want, got); diff != "" || len(response.Hits.Hits) != len(want) {
		t.Errorf("%s has %d documents, want %d (-want +got):\n%s", index, len(response.Hits.Hits), len(want), diff)
	}
}

// events returns records without keys, and their documents. extra is added to the start of each document.
func events(t testing.TB, topic string, count int, extra string) (records []connect.Record, want map[string]string) {
	want = map[string]string{}
	for n := range count {
		records = append(records, record(t, topic, nil, fmt.Sprintf(`{"n":%d}`, n)))
		want[fmt.Sprintf("%s+0+%d", topic, n)] = fmt.Sprintf(`{%s"n":%d}`, extra, n)
	}
	return records, want
}

// changes returns updates and tombstones for a few keys, and the final documents.
func changes(t testing.TB, topic string) (records []connect.Record, want map[string]string) {
	want = map[string]string{}
	for n := range 300 {
		key, value := fmt.Sprint("k", n%17), fmt.Sprintf(`{"n":%d}`, n)
		want[key] = value
		if n%7 == 3 {
			value = "null"
			delete(want, key)
		}
		records = append(records, record(t, topic, key, value))
	}
	return records, want
}

func TestOpenSearch(t *testing.T) {
	s := openSearch{OpenSearch: dataserver.StartOpenSearch(t)}
	s.proxy = dataserver.StartProxy(t, s.Addr)

	t.Run("events with crashes", func(t *testing.T) {
		records, want := events(t, "events", 500, "")
		s.start(t, confluent, settings{"key.ignore": "true", "connection.compression": "true"}).
			WriteWithCrashes(records...)
		s.check(t, "events", want)
	})
	for _, method := range []string{"insert", "upsert"} {
		t.Run(method+" and delete with crashes", func(t *testing.T) {
			records, want := changes(t, method)
			config := settings{"index.write.method": method, "behavior.on.null.values": "delete"}
			s.start(t, aiven, config).WriteWithCrashes(records...)
			s.check(t, method, want)
		})
	}
	t.Run("tombstone before the index exists", func(t *testing.T) {
		run := s.start(t, aiven, settings{"index.write.method": "upsert", "behavior.on.null.values": "delete"})
		run.Write(record(t, "late", "a", "null"))
		run.Write(record(t, "late", "b", `{"n":1}`))
		s.check(t, "late", map[string]string{"b": `{"n":1}`})
	})
	t.Run("data streams with crashes", func(t *testing.T) {
		records, want := events(t, "stream", 100, `"@timestamp":1767223800000,`)
		s.start(t, aiven, settings{"key.ignore": "true", "data.stream.enabled": "true"}).WriteWithCrashes(records...)
		s.check(t, "stream", want)
		s.Do(t, http.MethodPut, "/_index_template/logs", `{"index_patterns":["logs-*-*"],"data_stream":{}}`)
		config := settings{"key.ignore": "true", "data.stream.type": "logs", "data.stream.dataset": "app"}
		s.start(t, confluent, config).WriteWithCrashes(records...)
		s.check(t, "logs-app-stream", want)
	})
	t.Run("mapping", s.testMapping)
	t.Run("malformed document", func(t *testing.T) {
		run := s.start(t, confluent, nil)
		run.IsTolerant = true
		run.Write(record(t, "bad", "a", `{"n":1}`), record(t, "bad", "b", `{"n":"x"}`),
			record(t, "bad", "c", `{"n":3}`))
		s.check(t, "bad", map[string]string{"a": `{"n":1}`, "c": `{"n":3}`})
		if len(run.Rejected) != 1 {
			t.Errorf("%d records were rejected, want 1", len(run.Rejected))
		}
	})
	t.Run("slow network with cuts and a server kill", s.testFaults)
}

func (s openSearch) testMapping(t *testing.T) {
	s.start(t, confluent, nil).Write(typedRecord("typed"))
	s.check(t, "typed", map[string]string{
		"k": `{"at":1000,"codes":[{"key":1,"value":"c"}],"price":1.5,"sizes":[2,7],"tags":{"a":"b"}}`,
	})
	// The mapping of an index that has one already is not changed.
	s.Do(t, http.MethodPut, "/own", `{"mappings":{"properties":{"at":{"type":"long"}}}}`)
	s.start(t, confluent, nil).Write(typedRecord("own"))
	mappings := string(s.Do(t, http.MethodGet, "/typed,own/_mapping", ""))
	for _, want := range []string{
		`"at":{"type":"date"}`, `"price":{"type":"double"}`, `"sizes":{"type":"short","null_value":7}`,
		`"at":{"type":"long"}`,
	} {
		if !strings.Contains(mappings, want) {
			t.Errorf("the mappings lack %s: %s", want, mappings)
		}
	}
}

func (s openSearch) testFaults(t *testing.T) {
	records, want := changes(t, "faults")
	run := s.start(t, aiven, settings{"behavior.on.null.values": "delete"})
	run.Append(records...)
	s.proxy.SetDelay(5 * time.Millisecond)
	for range 5 {
		must.Get(run.Deliver(30))(t)
		s.proxy.Cut()
		s.proxy.LoseNextResponse()
	}
	s.Kill()
	delivered := make(chan error, 1)
	go func() {
		_, err := run.Deliver(30)
		delivered <- err
	}()
	s.Restart()
	if err := <-delivered; err != nil {
		t.Log(err) // On a loaded machine, the start takes longer than the kit waits.
		run.Restart()
	}
	run.Write()
	s.check(t, "faults", want)
}
