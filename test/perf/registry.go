package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client/loadgen"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	manySchemas    = 10_000
	schemaReaders  = 16
	checkedBatches = 2000
)

// schemaNode is a node whose schema registry is filled with the number of schemas given by manySchemas. The first
// schema belongs to the topic "checked", which has schema ID validation enabled.
type schemaNode struct {
	*broker
	url  string
	http http.Client
}

// measureRegistry measures Moldau's schema registry. Apache Kafka has no registry to compare it with.
func (s *suite) measureRegistry(ctx context.Context) (err error) {
	const listener = "moldau.registry.listener"
	properties := map[string]string{}
	b, err := s.installation.newBroker(ctx, moldau, properties, listener)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.remove()) }()
	n := &schemaNode{
		b, "http://" + properties[listener],
		http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: schemaReaders}},
	}
	if err := n.fill(ctx); err != nil {
		return err
	}
	for round := range s.options.rounds {
		if err := s.stopWithin(ctx, b); err != nil {
			return err
		}
		for _, m := range []struct {
			metric  string
			measure func() (float64, error)
		}{
			{"registry-ready", func() (float64, error) { return n.startReady(ctx, s.options.brokerCore) }},
			{"registry-reads", func() (float64, error) { return n.readRate(ctx, s.options.duration) }},
			{"registry-produce", func() (float64, error) { return n.validationCost(ctx, compress.None) }},
			{"registry-produce-lz4", func() (float64, error) { return n.validationCost(ctx, compress.LZ4) }},
		} {
			value, err := m.measure()
			if err != nil {
				return fmt.Errorf("%s: %w", m.metric, err)
			}
			s.record(measurement{Metric: m.metric, Broker: moldau, Round: round, Value: value})
		}
	}
	return nil
}

// fill starts the node and populates the _schemas topic as another schema registry would have. It writes one batch per
// schema, and each schema has ten fields.
func (n *schemaNode) fill(ctx context.Context) error {
	if err := n.startAndAwait(ctx, anyCPU); err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(n.addr), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer client.Close()
	for topic, configs := range map[string]map[string]*string{
		"_schemas":  {"cleanup.policy": new("compact")},
		"checked":   {"confluent.value.schema.validation": new("true")},
		"unchecked": nil,
	} {
		if _, err := kadm.NewClient(client).CreateTopic(ctx, 1, 1, configs, topic); err != nil {
			return err
		}
	}
	fields, subject := "", "checked-value"
	for i := range 10 {
		fields += fmt.Sprintf(`,{"name":"field%d","type":"string"}`, i)
	}
	for id := 1; id <= manySchemas && err == nil; id++ {
		err = client.ProduceSync(ctx, &kgo.Record{
			Topic: "_schemas",
			Key:   fmt.Appendf(nil, `{"keytype":"SCHEMA","subject":%q,"version":1,"magic":1}`, subject),
			Value: fmt.Appendf(nil, `{"subject":%q,"version":1,"id":%d,"schema":%q,"deleted":false}`, subject, id,
				fmt.Sprintf(`{"type":"record","name":"R%d","fields":[%s]}`, id, fields[1:])),
		}).FirstErr()
		subject = fmt.Sprint("topic", id, "-value")
	}
	return err
}

func (n *schemaNode) read(ctx context.Context, id int) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprint(n.url, "/schemas/ids/", id), nil)
	if err != nil {
		return err
	}
	resp, err := n.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return err
}

// startReady starts the node and returns the milliseconds until it serves the last of the registered schemas.
func (n *schemaNode) startReady(ctx context.Context, core int) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	begin := time.Now()
	err := n.start(core)
	for err == nil && n.read(ctx, manySchemas) != nil {
		err = pause.For(ctx, retryDelay)
	}
	return ms(time.Since(begin)), err
}

// cpuOf returns the CPU seconds that the node uses while work runs.
func (n *schemaNode) cpuOf(work func() error) (float64, error) {
	before, err := loadgen.ReadProcess(n.pid())
	if err = errors.Join(err, work()); err != nil {
		return 0, err
	}
	after, err := loadgen.ReadProcess(n.pid())
	return after.CPUSeconds - before.CPUSeconds, err
}

func (n *schemaNode) readRate(ctx context.Context, d time.Duration) (float64, error) {
	var reads atomic.Int64
	cpu, err := n.cpuOf(func() error {
		var readers errgroup.Group
		for range schemaReaders {
			readers.Go(func() (err error) {
				for begin := time.Now(); err == nil && time.Since(begin) < d; reads.Add(1) {
					err = n.read(ctx, 1+rand.N(manySchemas))
				}
				return err
			})
		}
		return readers.Wait()
	})
	return float64(reads.Load()) / cpu, err
}

// validationCost returns the ratio of the broker's CPU time for producing with and without schema ID validation. It
// alternates between the two topics and sends the same batch of 64 half-random records of 1 KiB.
func (n *schemaNode) validationCost(ctx context.Context, codec compress.Codec) (float64, error) {
	if err := prepareMachine(); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := loadgen.Dial(ctx, n.addr)
	if err != nil {
		return 0, err
	}
	options, random := record.NewOptions(0), rand.NewChaCha8([32]byte{})
	options.Codec = codec
	batch, value := record.NewBuilder(options), []byte{4: 1, 1023: 0}
	for range 64 {
		_, _ = random.Read(value[512:]) // ChaCha8.Read never returns an error.
		batch.Append(time.Now().UnixMilli(), nil, value)
	}
	partitions := []kmsg.ProduceRequestTopicPartition{{Records: batch.Build()}}
	cpu := map[string]float64{}
	for _, topic := range slices.Repeat([]string{"checked", "unchecked", "unchecked", "checked"}, 3) {
		req := kmsg.ProduceRequest{
			Version:       12,
			Acks:          -1,
			TimeoutMillis: 10_000,
			Topics:        []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: partitions}},
		}
		seconds, err := n.cpuOf(func() (err error) {
			for i := 0; i < checkedBatches && err == nil; i++ {
				var resp kmsg.ProduceResponse
				if err = conn.Do(&req, &resp); err == nil {
					err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
				}
			}
			return err
		})
		cpu[topic] += seconds
		if err != nil {
			return 0, err
		}
	}
	return cpu["checked"] / cpu["unchecked"], nil
}
