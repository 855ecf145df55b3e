package clitest

import (
	"context"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// producer returns a context that expires after waitTimeout, and a Kafka client for producing. When the script ends,
// the context is canceled and the client is closed.
func producer(ts *testscript.TestScript, opts ...kgo.Opt) (context.Context, *kgo.Client) {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(strings.Split(ts.Getenv("BROKER"), ",")...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(10*time.Millisecond))...)
	ts.Check(err)
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	ts.Defer(client.Close)
	ts.Defer(cancel)
	return ctx, client
}

func begin(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: begin ID TOPIC")
	}
	ctx, client := producer(ts, kgo.TransactionalID(args[0]), kgo.TransactionTimeout(10*time.Minute))
	ts.Check(client.BeginTransaction())
	ts.Check(client.ProduceSync(ctx, &kgo.Record{Topic: args[1], Value: []byte("open")}).FirstErr())
}

func hang(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: hang TOPIC")
	}
	ctx, client := producer(ts, kgo.MaxVersions(kversion.V3_7_0()))
	id, epoch, err := client.ProducerID(ctx)
	ts.Check(err)
	builder := record.NewBuilder(record.NewOptions(0))
	builder.Append(time.Now().UnixMilli(), nil, []byte("hanging"))
	batch := builder.Build()
	batch.SetTransactional(kafka.ProducerID(id), kafka.ProducerEpoch(epoch), 0)
	req := kmsg.ProduceRequest{
		TransactionID: new("unknown"), Acks: -1, TimeoutMillis: int32(waitTimeout.Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{
			Topic:      args[0],
			Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}},
		}},
	}
	for {
		resp, err := req.RequestWith(ctx, client)
		ts.Check(err)
		if resp.Topics[0].Partitions[0].ErrorCode == 0 {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}
