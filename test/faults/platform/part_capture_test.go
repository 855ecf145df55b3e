//go:build e2e

package platform

import (
	"context"
	bigendian "encoding/binary"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

const captureConnector = "capture"

func topicOf(table string) string { return "shop.public." + table }

// startCapture copies the tables of the source to topics. A record has the ID as its key, and the row in Avro.
func startCapture(p *platform) {
	for _, table := range p.source.tables {
		p.addCapturedTopic(table)
	}
	p.cluster.createConnector(captureConnector, avroRecords(settings{
		"connector.class":   "io.debezium.connector.postgresql.PostgresConnector",
		"database.hostname": p.source.Host, "database.port": p.source.Port, "database.dbname": "postgres",
		"database.user": "capture", "database.password": "capture-secret",
		"plugin.name": "pgoutput", "slot.name": "shop_changes", "publication.name": "shop_changes",
		"table.include.list": p.source.includeList(), "topic.prefix": "shop",

		"transforms":          "row,key",
		"transforms.row.type": "io.debezium.transforms.ExtractNewRecordState",
		"transforms.row.delete.tombstone.handling.mode": "delete-to-tombstone",
		"transforms.key.type":                           "org.apache.kafka.connect.transforms.ExtractField$Key",
		"transforms.key.field":                          "id",
	}))
	// A join would miss a customer that arrives after its orders. The snapshot is complete once the stream has begun.
	p.awaitOrder(p.source.placeOrders(1, orderGap), p.capturedOrders())
	p.awaitOrder(p.source.placeOrders(1, orderGap), p.capturedOrders())
}

func (s *source) includeList() string { return "public." + strings.Join(s.tables, ",public.") }

// addCapturedTopic creates the topic of a table, and makes it an output.
func (p *platform) addCapturedTopic(table string) output {
	p.cluster.createTopic(topicOf(table))
	p.outputs = append(p.outputs, p.cluster.capturedTopic(table))
	return p.outputs[len(p.outputs)-1]
}

// capturedTopic describes the topic of a table in any cluster. Each order must be in its topic exactly once.
func (c *cluster) capturedTopic(table string) output {
	topic := topicOf(table)
	o := tableCopy(c.name+" topic "+topic, table, c.readLatest(topic, c.p.decodeChange))
	if table == "orders" {
		o.read, o.recentOrders = c.readLog(topic, c.p.decodeChange), c.readRecent(topic, c.p.decodeChange)
	}
	return o
}

func (p *platform) capturedOrders() output { return p.cluster.capturedTopic("orders") }

func (p *platform) decodeChange(ctx context.Context, r *kgo.Record) (id string, content record, err error) {
	if len(r.Key) != 8 {
		return "", nil, fmt.Errorf("the key %q at offset %d of partition %d is not an ID", r.Key, r.Offset, r.Partition)
	}
	if r.Value != nil {
		content, err = p.decodeAvro(ctx, r.Value)
	}
	return fmt.Sprint(bigendian.BigEndian.Uint64(r.Key)), content, err
}
