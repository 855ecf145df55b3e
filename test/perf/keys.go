package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka/record"
)

// These constants describe the topic for the key search benchmark, which holds 1 GiB of records with unique keys.
const searchedRecords, searchedValueSize, searchedBatch, searchedPartitions = 10_000_000, 91, 1000, 8

// measureKeySearch measures key searches on a freshly started node whose files are in the page cache.
func (s *suite) measureKeySearch(ctx context.Context) (err error) {
	const listener = "moldau.rest.listener"
	properties := map[string]string{}
	b, err := s.installation.newBroker(ctx, moldau, properties, listener)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.remove()) }()
	if err := startWithTopic(ctx, b, "searched", searchedPartitions); err != nil {
		return err
	}
	if err := fillSearchTopic(ctx, b); err != nil {
		return err
	}
	for round := range s.options.rounds {
		err := errors.Join(s.stopWithin(ctx, b), b.start(anyCPU), b.awaitReady(ctx), pause.For(ctx, pollInterval))
		if err != nil {
			return err
		}
		start := time.Now()
		if err := searchKey(ctx, properties[listener], 4711); err != nil {
			return err
		}
		s.record(measurement{Metric: "keys-first", Broker: moldau, Round: round, Value: time.Since(start).Seconds()})
	}
	return nil
}

func fillSearchTopic(ctx context.Context, b *broker) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr))
	if err != nil {
		return err
	}
	defer client.Close()
	described, err := (&kmsg.MetadataRequest{
		Topics: []kmsg.MetadataRequestTopic{{Topic: new("searched")}},
	}).RequestWith(ctx, client)
	if err != nil {
		return err
	}
	value := make([]byte, searchedValueSize)
	for n := range searchedRecords / searchedBatch {
		builder, now := record.NewBuilder(record.NewOptions(0)), time.Now().UnixMilli()
		for i := range searchedBatch {
			builder.Append(now, []byte(strconv.Itoa(n*searchedBatch+i)), value)
		}
		req := kmsg.ProduceRequest{Acks: -1, Topics: []kmsg.ProduceRequestTopic{{
			TopicID: described.Topics[0].TopicID,
			Partitions: []kmsg.ProduceRequestTopicPartition{{
				Partition: int32(n % searchedPartitions),
				Records:   builder.Build(),
			}},
		}}}
		resp, err := req.RequestWith(ctx, client)
		if err == nil {
			err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// searchKey searches the whole topic for key, and returns an error unless it finds exactly that record.
func searchKey(ctx context.Context, address string, key int) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet,
		fmt.Sprintf("http://%s/v3/clusters/-/topics/searched/records?format=ndjson&key=%d", address, key), nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	var found struct{ Key struct{ Data string } }
	if err == nil && (json.Unmarshal(body, &found) != nil || found.Key.Data != strconv.Itoa(key)) {
		return fmt.Errorf("search for %d: %s", key, body)
	}
	return err
}

// startWithTopic starts a node, waits until it is ready, and creates a topic on it.
func startWithTopic(ctx context.Context, b *broker, topic string, partitions int32) error {
	if err := b.startAndAwait(ctx, anyCPU); err != nil {
		return err
	}
	return createTopic(ctx, b, topic, partitions)
}
