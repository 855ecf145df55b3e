// Package orders creates a topic with an Iceberg table, and produces orders to it.
package orders

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Topic is the name of both the topic and its table.
const Topic = "shop_orders"

// orderSchema is the JSON Schema of an order. Each property becomes a column of the table.
const orderSchema = `{
  "type": "object",
  "properties": {
    "id":        {"type": "integer"},
    "item":      {"type": "string"},
    "quantity":  {"type": "integer"},
    "placed_at": {"type": "string", "format": "date-time"}
  },
  "required": ["id", "item", "quantity", "placed_at"]
}`

// order is the JSON value of a record.
type order struct {
	ID       int       `json:"id"`
	Item     string    `json:"item"`
	Quantity int       `json:"quantity"`
	PlacedAt time.Time `json:"placed_at"`
}

// Run registers the schema, creates the topic unless it exists, and produces 100 orders.
func Run(ctx context.Context, addr, registry string, out io.Writer) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic(Topic))
	if err != nil {
		return err
	}
	defer cl.Close()

	// Register the schema first. The broker decodes plain JSON with the latest schema of the topic's subject.
	if err := register(ctx, registry); err != nil {
		return fmt.Errorf("register the schema: %w", err)
	}
	settings := map[string]*string{
		"iceberg.enable":             new("true"),
		"iceberg.commit.interval.ms": new("1000"), // The default is 30 seconds.
	}
	created, err := kadm.NewClient(cl).CreateTopic(ctx, 3, -1, settings, Topic)
	if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return fmt.Errorf("create the topic: %w %s", err, created.ErrMessage)
	}

	items := []string{"tea", "coffee", "cocoa"}
	var records []*kgo.Record
	for id := 1; id <= 100; id++ {
		value, err := json.Marshal(order{ID: id, Item: items[id%len(items)], Quantity: 1 + id%5, PlacedAt: time.Now()})
		if err != nil {
			return err
		}
		records = append(records, &kgo.Record{Key: fmt.Append(nil, id), Value: value})
	}
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	fmt.Fprintf(out, "Produced %d orders. In a few seconds, they are in the table moldau.%s.\n", len(records), Topic)
	return nil
}

// register adds orderSchema to the subject of the topic's values. It changes nothing if the subject already has it.
func register(ctx context.Context, registry string) error {
	body, err := json.Marshal(map[string]string{"schemaType": "JSON", "schema": orderSchema})
	if err != nil {
		return err
	}
	url := registry + "/subjects/" + Topic + "-value/versions"
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return err
}
