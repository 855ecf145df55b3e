package node

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
)

// BenchmarkRestore1000Partitions measures the time from the start of a node with an empty disk until a consumer has
// read a record from each partition. The store is a directory. The wait for the old cluster's heartbeat is left out.
func BenchmarkRestore1000Partitions(b *testing.B) {
	const partitions = 1000
	ctx, store := b.Context(), b.TempDir()
	start := func(opts []kgo.Opt, overrides ...string) (_ *kgo.Client, stop func()) {
		node, err := Start(ctx, Config{Overrides: slices.Concat([]string{
			"listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "moldau.http.listener=",
			"controller.quorum.bootstrap.servers=localhost:0", "log.dirs=" + b.TempDir(), "moldau.store.url=" + store,
		}, overrides)})
		must.OK(b, err)
		client, err := kgo.NewClient(append(clientOptions(node.Addr("PLAINTEXT").String()), opts...)...)
		must.OK(b, err)
		return client, func() {
			client.Close()
			must.OK(b, node.Shutdown(ctx))
		}
	}
	client, stop := start([]kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner())})
	_, err := kadm.NewClient(client).CreateTopic(ctx, partitions, 1, nil, "t")
	must.OK(b, err)
	var records []*kgo.Record
	for p := range int32(partitions) {
		records = append(records, &kgo.Record{Topic: "t", Partition: p, Value: make([]byte, 1000)})
	}
	must.OK(b, client.ProduceSync(ctx, records...).FirstErr())
	_, err = admin.New(client, admin.Options{}).CreateBackup(ctx)
	must.OK(b, err)
	stop()
	for b.Loop() {
		client, stop := start([]kgo.Opt{kgo.ConsumeTopics("t")}, restoreSettings...)
		for read := 0; read < partitions; {
			fetches := client.PollFetches(ctx)
			must.OK(b, fetches.Err())
			read += fetches.NumRecords()
		}
		b.StopTimer()
		stop()
		b.StartTimer()
	}
}
