package kafkascripts

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

// deleteRecordsScript corresponds to DeleteRecordsCommand.
func deleteRecordsScript() script {
	return script{
		name:       "kafka-delete-records",
		summary:    "Delete the records of partitions before the given offsets.",
		equivalent: "moldau topics delete-records",
		classes:    []string{"DeleteRecordsCommand"},
		run:        runDeleteRecords,
		flags: connectionFlags(flag{
			name: "offset-json-file", arg: "file",
			help: `A file such as {"partitions": [{"topic": "foo", "partition": 1, "offset": 10}], "version": 1}. ` +
				"The offset -1 stands for the high watermark.",
		}),
	}
}

func runDeleteRecords(ctx context.Context, in *invocation) error {
	if err := in.require("bootstrap-server", "offset-json-file"); err != nil {
		return err
	}
	file, err := readJSONFile(in.value("offset-json-file"))
	if err != nil {
		return err
	}
	if file.Partitions == nil {
		return failf("Missing partitions field")
	}
	if repeated := duplicates(file.partitions()); repeated != nil {
		return failf("Offset json file contains duplicate topic partitions: %s", joinValues(repeated, ","))
	}
	req := kmsg.NewPtrDeleteRecordsRequest()
	for _, p := range file.Partitions {
		if p.Offset == nil {
			return missingField("offset")
		}
		req.Topics = append(req.Topics, kmsg.DeleteRecordsRequestTopic{
			Topic:      p.Topic,
			Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: *p.Partition, Offset: *p.Offset}},
		})
	}
	c, err := in.connect(ctx)
	if err != nil {
		return err
	}
	req.TimeoutMillis = c.timeoutMs
	in.println("Executing records delete operation")
	results := deleteRecords(ctx, c, req)
	in.println("Records delete operation completed:")
	// Kafka's tool exits with code 0 even if partitions fail.
	for _, tp := range file.partitions() {
		if result := results[tp]; result.err != nil {
			in.printf("partition: %v\terror: %s\n", tp, javaString(result.err))
		} else {
			in.printf("partition: %v\tlow_watermark: %d\n", tp, result.lowWatermark)
		}
	}
	return ctx.Err()
}

type deletionResult struct {
	lowWatermark int64
	err          error
}

// deleteRecords sends the request to the leaders, and returns a result for each of its partitions.
func deleteRecords(
	ctx context.Context, c *cluster, req *kmsg.DeleteRecordsRequest,
) map[kafka.TopicPartition]deletionResult {
	results := map[kafka.TopicPartition]deletionResult{}
	for _, shard := range c.kgo.RequestSharded(ctx, req) {
		for _, t := range shard.Req.(*kmsg.DeleteRecordsRequest).Topics {
			for _, p := range t.Partitions {
				// The response overwrites this result unless the request has failed.
				tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				results[tp] = deletionResult{err: cmp.Or[error](shard.Err, kerr.UnknownServerError)}
			}
		}
		if shard.Err != nil {
			continue
		}
		for _, t := range shard.Resp.(*kmsg.DeleteRecordsResponse).Topics {
			for _, p := range t.Partitions {
				tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				results[tp] = deletionResult{p.LowWatermark, client.ExplainCode(p.ErrorCode, nil)}
			}
		}
	}
	return results
}
