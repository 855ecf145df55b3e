package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client/loadgen"
	"moldau.dev/moldau/internal/kafka/record"
)

// tableNode is a Moldau node with a directory as its store. Tiered storage is off for all its topics, so that uploads
// do not affect the measurements. Only its methods that read the catalog are safe for concurrent use.
type tableNode struct {
	*broker
	httpAddr                string
	catalogURL, registryURL string
	http                    *http.Client
	admin                   *kadm.Client
	conn                    *loadgen.Conn
	orders                  *orderGenerator
}

// withTableNode starts a node with additional properties, calls use, and deletes the node and its store.
func (s *suite) withTableNode(ctx context.Context, extra map[string]string, use func(*tableNode) error) error {
	return s.withTableNodeOn(ctx, anyCPU, extra, use)
}

// withTableNodeOn is like withTableNode, but pins the node to a CPU.
func (s *suite) withTableNodeOn(
	ctx context.Context, pin int, extra map[string]string, use func(*tableNode) error,
) (err error) {
	store, err := filepath.Abs(filepath.Join(s.installation.dir, "tables-store"))
	if err != nil {
		return err
	}
	properties := map[string]string{"moldau.store.url": store, "moldau.store.all.topics": "false"}
	maps.Copy(properties, extra)
	b, err := s.installation.newBroker(ctx, moldau, properties, "moldau.http.listener", "moldau.registry.listener")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.remove(), os.RemoveAll(store)) }()
	syncDisks()
	if err := b.startAndAwait(ctx, pin); err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.MetadataMinAge(pollInterval))
	if err != nil {
		return err
	}
	defer client.Close()
	conn, err := loadgen.Dial(ctx, b.addr)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	httpAddr, registryAddr := properties["moldau.http.listener"], properties["moldau.registry.listener"]
	return use(&tableNode{
		broker: b, catalogURL: "http://" + httpAddr + "/iceberg", registryURL: "http://" + registryAddr,
		http: &http.Client{Timeout: time.Minute}, admin: kadm.NewClient(client), conn: conn,
		orders: newOrderGenerator(), httpAddr: httpAddr,
	})
}

var errNotFound = errors.New("not found")

// call sends an HTTP request, and decodes the JSON response into result.
func (n *tableNode) call(ctx context.Context, method, url string, body []byte, result any) error {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := n.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err
	case resp.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s %s: %w", method, url, errNotFound)
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, text)
	}
	return json.Unmarshal(text, result)
}

// createTopics registers the schema of orders for the topics, creates them, and waits until they have leaders.
func (n *tableNode) createTopics(ctx context.Context, partitions int32, hasTables bool, topics ...string) error {
	for _, topic := range topics {
		var registered struct{ ID uint32 }
		if err := n.call(ctx, http.MethodPost, n.registryURL+"/subjects/"+topic+"-value/versions",
			fmt.Appendf(nil, `{"schema":%q}`, orderSchema), &registered); err != nil {
			return err
		}
		n.orders.schemaID = registered.ID
	}
	configs := map[string]*string{"iceberg.enable": new(fmt.Sprint(hasTables))}
	created, err := n.admin.CreateTopics(ctx, partitions, 1, configs, topics...)
	if err := errors.Join(err, created.Error()); err != nil {
		return err
	}
	return n.retry(ctx, pollInterval, "the leaders", func(ctx context.Context) error {
		ends, err := n.admin.ListEndOffsets(ctx, topics...)
		return errors.Join(err, ends.Error())
	})
}

// produce sends one uncompressed batch of count new orders to a partition of each topic, and waits for the
// acknowledgment. It returns the total size of the keys and values in bytes.
func (n *tableNode) produce(topics []string, partition int32, count int) (size int64, _ error) {
	req := kmsg.ProduceRequest{Version: 12, Acks: -1, TimeoutMillis: 60_000}
	now := time.Now().UnixMilli()
	for _, topic := range topics {
		batch := record.NewBuilder(record.NewOptions(0))
		for range count {
			key, value := n.orders.next(now)
			batch.Append(now, key, value)
			size += int64(len(key) + len(value))
		}
		req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{
			Topic:      topic,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch.Build()}},
		})
	}
	var resp kmsg.ProduceResponse
	if err := n.conn.Do(&req, &resp); err != nil {
		return 0, err
	}
	for _, topic := range resp.Topics {
		if err := kerr.ErrorForCode(topic.Partitions[0].ErrorCode); err != nil {
			return 0, fmt.Errorf("produce to %s: %w", topic.Topic, err)
		}
	}
	return size, nil
}

// fillBacklog creates backlogTopic without a table, writes at least the given bytes of keys and values, and flushes the
// disk. It returns the number of records and their exact size.
func (n *tableNode) fillBacklog(ctx context.Context, atLeast int64) (records, size int64, err error) {
	const perBatch = 350 // A batch has about 64 KiB.
	if err := n.createTopics(ctx, backlogPartitions, false, backlogTopic); err != nil {
		return 0, 0, err
	}
	for p := int32(0); size < atLeast; p = (p + 1) % backlogPartitions {
		sent, err := n.produce([]string{backlogTopic}, p, perBatch)
		if err := errors.Join(err, ctx.Err()); err != nil {
			return 0, 0, err
		}
		records, size = records+perBatch, size+sent
	}
	return records, size, errors.Join(prepareMachine(), pause.For(ctx, settleDelay))
}

func (n *tableNode) enableTable(ctx context.Context, topic string) error {
	return n.setTopic(ctx, topic, "iceberg.enable", "true")
}

func (n *tableNode) setTopic(ctx context.Context, topic, key, value string) error {
	altered, err := n.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: key, Value: &value}}, topic)
	if err != nil {
		return err
	}
	return altered[0].Err
}

// partitionOffsets maps a partition to its first offset that is not in the table.
type partitionOffsets map[int32]int64

func (o partitionOffsets) total() (sum int64) {
	for _, offset := range o {
		sum += offset
	}
	return sum
}

// tableOffsets returns the offsets of a table's current snapshot in the REST catalog. They are empty if there is no
// snapshot yet. It fails if the table has error rows, because these cost less than decoded records.
func (n *tableNode) tableOffsets(ctx context.Context, topic string) (offsets partitionOffsets, err error) {
	var table struct {
		Metadata struct {
			Current   int64 `json:"current-snapshot-id"`
			Snapshots []struct {
				ID      int64             `json:"snapshot-id"`
				Summary map[string]string `json:"summary"`
			} `json:"snapshots"`
		} `json:"metadata"`
	}
	err = n.call(ctx, http.MethodGet, n.catalogURL+"/v1/namespaces/moldau/tables/"+topic, nil, &table)
	if errors.Is(err, errNotFound) {
		return partitionOffsets{}, nil
	}
	for _, s := range table.Metadata.Snapshots {
		if err != nil || s.ID != table.Metadata.Current {
			continue
		}
		if count := s.Summary["moldau.error-rows"]; count != "0" {
			return nil, fmt.Errorf("the table of %s has %s records that could not be decoded", topic, count)
		}
		err = json.Unmarshal([]byte(s.Summary["moldau.offsets"]), &offsets)
	}
	return offsets, err
}

// awaitRecords waits until the table of a topic has the given number of records.
func (n *tableNode) awaitRecords(ctx context.Context, topic string, records int64) error {
	ctx, cancel := context.WithTimeout(ctx, conversionTimeout)
	defer cancel()
	for {
		offsets, err := n.tableOffsets(ctx, topic)
		if err != nil || offsets.total() >= records {
			return err
		}
		if err := pause.For(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait for the table of %s: %w\n%s", topic, err, n.logTail())
		}
	}
}
