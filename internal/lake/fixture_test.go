package lake

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/httperror"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/kafka/tableconfig"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/lake/table"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/schema/registryclient"
)

// fixture is a broker with one topic, a registry and a store, all in memory. Every Writer that uses it believes that it
// leads all partitions. The tests with real brokers are in internal/service/iceberg and test/interop/lake.
type fixture struct {
	t     testing.TB
	store *memstore.Store
	// registryDelay is the duration of each request to the registry.
	registryDelay time.Duration
	// fetchDelay is the time that each fetch takes.
	fetchDelay time.Duration

	mu          sync.Mutex
	settings    tableconfig.Topic
	leaderEpoch kafka.LeaderEpoch
	logs        []fakeLog
	// responses maps the path of a registry request to its response. registryErr fails all requests.
	responses   map[string]any
	registryErr error
	progress    source.Progress
}

type fakeLog struct {
	batches    []record.Batch
	aborted    []abortedTransaction
	start, end kafka.Offset
}

type abortedTransaction struct{ first, marker kafka.Offset }

const producerID = 7

func newFixture(t testing.TB, mode tableconfig.Mode, partitions int) *fixture {
	return &fixture{
		t: t, store: memstore.New(), logs: make([]fakeLog, partitions), responses: map[string]any{},
		settings: tableconfig.Topic{
			Enabled: true, Mode: mode, UsesSchemas: true,
			CommitInterval: time.Second, MaintenanceInterval: 3 * time.Second, SnapshotRetention: 10 * time.Second,
		},
	}
}

func (f *fixture) Store() objstore.Store             { return f.store }
func (*fixture) CheckWritable() error                { return nil }
func (*fixture) Settings() tableconfig.Broker        { return tableconfig.Broker{} }
func (*fixture) Topics() ([]string, <-chan struct{}) { return []string{"t"}, nil }

func (f *fixture) Topic(string) (source.Topic, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	topic := source.Topic{Name: "t", ID: kafka.UUID{1}, Config: f.settings, HasReplica: true}
	for i, l := range f.logs {
		topic.Led = append(topic.Led,
			source.Partition{Index: int32(i), LeaderEpoch: f.leaderEpoch, Start: l.start, Stable: l.end})
	}
	return topic, true
}

func (f *fixture) Publish(_ kafka.UUID, p source.Progress) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.progress = p
}

// Request responds to a Fetch request with at most three batches.
func (f *fixture) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	time.Sleep(f.fetchDelay)
	f.mu.Lock()
	defer f.mu.Unlock()
	wanted := req.(*kmsg.FetchRequest).Topics[0].Partitions[0]
	l, from := &f.logs[wanted.Partition], kafka.Offset(wanted.FetchOffset)
	result := kmsg.NewFetchResponseTopicPartition()
	result.Partition = wanted.Partition
	result.LogStartOffset = int64(l.start)
	epochEnd := l.end
	if i := slices.IndexFunc(l.batches, func(b record.Batch) bool {
		return int32(b.LeaderEpoch()) > wanted.LastFetchedEpoch
	}); i >= 0 {
		epochEnd = l.batches[i].BaseOffset()
	}
	epoch := wanted.LastFetchedEpoch
	for _, b := range l.batches {
		if b.BaseOffset() < epochEnd && wanted.LastFetchedEpoch < int32(f.leaderEpoch) {
			epoch = int32(b.LeaderEpoch())
		}
	}
	switch {
	case wanted.LastFetchedEpoch >= 0 && (epochEnd < from || epoch < wanted.LastFetchedEpoch):
		result.DivergingEpoch.Epoch = epoch
		result.DivergingEpoch.EndOffset = int64(epochEnd)
	case from < l.start || from > l.end:
		result.ErrorCode = kerr.OffsetOutOfRange.Code
	default:
		rest := slices.DeleteFunc(slices.Clone(l.batches), func(b record.Batch) bool { return b.NextOffset() <= from })
		result.RecordBatches = slices.Concat(rest[:min(len(rest), 3)]...)
		for _, a := range l.aborted {
			if a.marker >= from {
				result.AbortedTransactions = append(
					result.AbortedTransactions,
					kmsg.FetchResponseTopicPartitionAbortedTransaction{
						ProducerID:  producerID,
						FirstOffset: int64(a.first),
					},
				)
			}
		}
	}
	return &kmsg.FetchResponse{
		Topics: []kmsg.FetchResponseTopic{{Topic: "t", Partitions: []kmsg.FetchResponseTopicPartition{result}}},
	}, nil
}

func (f *fixture) registry(_ context.Context, _, target string, _ []byte, out any) error {
	time.Sleep(f.registryDelay)
	f.mu.Lock()
	defer f.mu.Unlock()
	path, _, _ := strings.Cut(target, "?")
	switch response, ok := f.responses[path]; {
	case f.registryErr != nil:
		return f.registryErr
	case ok:
		return json.Unmarshal(must.Get(json.Marshal(response))(f.t), out)
	}
	return &httperror.Error{Code: 40403, Message: "not found"}
}

// register makes a schema the latest version of the topic's subject. id is a single digit.
func (f *fixture) register(id byte, kind, text string) {
	f.responses["/schemas/ids/"+string('0'+id)] = map[string]any{"schemaType": kind, "schema": text}
	f.responses["/subjects/t-value/versions/-1"] = map[string]any{"id": id}
	f.responses["/subjects/t-value/versions/latest"] = map[string]any{"id": id}
}

// outcome says whether a batch belongs to a transaction, and how that ends.
type outcome int

const (
	plain outcome = iota
	committed
	aborted
)

// produce appends one batch, and returns its first offset.
func (f *fixture) produce(partition int, how outcome, records ...record.Record) kafka.Offset {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := &f.logs[partition]
	first, options := l.end, record.NewOptions(0)
	if how != plain {
		options.Transactional, options.ProducerID, options.ProducerEpoch, options.BaseSequence = true, producerID, 0, 0
	}
	builder := record.NewBuilder(options)
	for _, r := range records {
		builder.Append(time.Now().UnixMilli(), r.Key, r.Value, r.Headers...)
	}
	batches := []record.Batch{builder.Build()}
	if how != plain {
		batches = append(
			batches,
			record.NewEndTxnBatch(record.EndTxnMarker{Commit: how == committed}, 0, producerID, 0),
		)
	}
	for _, b := range batches {
		b.SetBaseOffset(l.end)
		b.SetLeaderEpoch(f.leaderEpoch)
		l.batches, l.end = append(l.batches, b), b.NextOffset()
	}
	if how == aborted {
		l.aborted = append(l.aborted, abortedTransaction{first, l.end - 1})
	}
	return first
}

// produceValues appends one batch for each value to partition 0.
func (f *fixture) produceValues(values ...string) {
	for _, v := range values {
		f.produce(0, plain, record.Record{Value: []byte(v)})
	}
}

// elect starts a new leader epoch in partition 0. The new leader's log is an earlier value of f.logs[0].
func (f *fixture) elect(l fakeLog) {
	l.batches = slices.Clone(l.batches)
	f.logs[0] = l
	f.leaderEpoch++
}

func (f *fixture) newWriter() *Writer {
	return NewWriter(Options{
		Broker: f, Catalog: table.StoreCatalog{}, Logger: slog.New(slog.DiscardHandler),
		Connect:  func() (kmsg.Requestor, func(), error) { return f, func() {}, nil },
		Registry: func(string) registryclient.Transport { return f.registry },
	})
}

func (f *fixture) newTask() *task {
	topic, _ := f.Topic("t")
	return f.newWriter().newTask(topic)
}

// rejectCommits makes the store accept all files except for new versions of the metadata.
func (f *fixture) rejectCommits() {
	f.store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
		if op.Kind == memstore.Create && strings.HasSuffix(op.Key, ".metadata.json") {
			return memstore.FailBefore
		}
		return memstore.None
	}})
}

// keys returns the keys in the store that end with suffix.
func (f *fixture) keys(suffix string) (keys []string) {
	for object := range f.store.List(f.t.Context(), "") {
		if strings.HasSuffix(object.Key, suffix) {
			keys = append(keys, object.Key)
		}
	}
	return keys
}

// ingest runs rounds of a new task until it has caught up or has failed.
func (f *fixture) ingest() error {
	task := f.newTask()
	for {
		if more, err := task.ingest(f.t.Context()); err != nil || !more {
			task.report(activity{result: &task.ingestErr}, err)
			return err
		}
	}
}

func (f *fixture) mustIngest() {
	f.t.Helper()
	if err := f.ingest(); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) load() *table.Table {
	return must.Get(table.StoreCatalog{}.Load(f.t.Context(), table.DirectoryOf(f.store, "t", kafka.UUID{1}), nil))(f.t)
}

// testRow maps the path of each leaf that is not null to its values as text, separated by commas.
type testRow map[string]string

// rows reads a table as a query engine would, and applies the equality deletes.
func (f *fixture) rows(t *table.Table) (rows []testRow) {
	files := must.Get(t.Inventory(f.t.Context(), func() {}))(f.t).Files
	deletedAt := map[string]int64{}
	for _, file := range files {
		for _, r := range f.readFile(t, file) {
			if file.IsDelete {
				deletedAt[r[keyColumn]] = max(deletedAt[r[keyColumn]], file.Sequence)
			}
		}
	}
	for _, file := range files {
		for _, r := range f.readFile(t, file) {
			if key, hasKey := r[keyColumn]; !file.IsDelete && (!hasKey || deletedAt[key] <= file.Sequence) {
				rows = append(rows, r)
			}
		}
	}
	return rows
}

func (f *fixture) readFile(t *table.Table, file *table.File) (rows []testRow) {
	data := must.Get(objstore.ReadAll(f.t.Context(), f.store, must.Get(t.Dir.Key(file.URL))(f.t), math.MaxInt32))(f.t)
	reader := parquet.NewGenericReader[any](bytes.NewReader(data))
	paths := reader.Schema().Columns()
	for buffer := make([]parquet.Row, 1); ; {
		n, err := reader.ReadRows(buffer)
		if n == 1 {
			r := testRow{}
			for _, v := range buffer[0] {
				if path := strings.Join(paths[v.Column()], "."); !v.IsNull() {
					r[path] = strings.TrimPrefix(r[path]+","+v.String(), ",")
				}
			}
			rows = append(rows, r)
		}
		if errors.Is(err, io.EOF) {
			return rows
		}
		must.OK(f.t, err)
	}
}
