package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// ErrNoTable indicates that a topic exists, but does not have iceberg.enable=true.
var ErrNoTable = errors.New("the topic has no Iceberg table")

// TableState summarizes the health of a table.
type TableState string

// These are the states of a table. A table is in the first state that applies.
const (
	// TableFailing means that at least one broker cannot write to the table.
	TableFailing TableState = "failing"
	// TableDiverged means that a table of upserts has applied changes that its topic has lost.
	TableDiverged TableState = "diverged"
	// TableHoldsRetention means that expired records stay in the topic because they are not yet in the table.
	TableHoldsRetention TableState = "holds retention"
	// TableUnknown means that the leader of a partition has not reported on the table.
	TableUnknown TableState = "unknown"
	// TablePending means that the brokers have not created the table yet.
	TablePending TableState = "pending"
	// TableOK means that no broker reports a problem that stops the table.
	TableOK TableState = "ok"
)

// Table describes the Iceberg table of a topic. It combines the views of all brokers.
type Table struct {
	Topic string     `json:"topic"`
	Mode  string     `json:"mode"`
	State TableState `json:"state"`
	// Table is the newest view of any broker.
	storetag.Table
	// TableLag covers the partitions whose leaders have responded. IsPartial is true if any are missing.
	storetag.TableLag
	IsPartial bool         `json:"partial,omitempty"`
	Errors    []TableError `json:"errors"`
	Warnings  []string     `json:"warnings"`
}

// TableError is the reason why one broker cannot write to a table.
type TableError struct {
	Broker int32  `json:"broker"`
	Error  string `json:"error"`
}

// TableDescription is the result of DescribeTable.
type TableDescription struct {
	Table
	Partitions []storetag.TablePartition `json:"partitions"`
	Catalog    storetag.Catalog          `json:"catalog"`
	Attach     TableSnippets             `json:"attach"`
}

// ListTables returns the tables of the topics that the user may describe, ordered by topic and without their columns.
// Brokers that do not respond are partial failures. The error matches rpc.ErrUnsupported if a broker runs Apache
// Kafka.
func (cl *Client) ListTables(ctx context.Context) (_ []Table, err error) {
	defer convertError(&err)
	described, err := cl.readTables(ctx, "")
	tables := make([]Table, len(described))
	for i := range described {
		tables[i] = described[i].Table
	}
	return tables, err
}

// DescribeTable describes the table of a topic. It requires the DESCRIBE permission on the topic, and returns the
// columns and the last row error only with the READ permission. Its errors are ErrNoTable and those of ListTables.
func (cl *Client) DescribeTable(ctx context.Context, topic string) (d TableDescription, err error) {
	defer convertError(&err)
	if _, failed, _, err := cl.findTopics(ctx, Selection{Names: []string{topic}}); err != nil || len(failed) > 0 {
		return d, firstError(err, failed)
	}
	described, err := cl.readTables(ctx, topic)
	if len(described) > 0 {
		d = described[0]
		d.Attach = tableSnippets(topic, d.MetadataLocation, d.Catalog)
		return d, err
	}
	return d, cmp.Or(ignorePartial(err),
		withHint(ErrNoTable, "run 'moldau topics alter %s -c iceberg.enable=true'", topic))
}

// readTables asks all brokers about the table of a topic, or about all tables if topic is empty.
func (cl *Client) readTables(ctx context.Context, topic string) ([]TableDescription, error) {
	brokers, err := cl.kadm.ListBrokers(ctx)
	if err != nil {
		return nil, err
	}
	ids, args := brokers.NodeIDs(), storetag.TablesArgs{Topic: topic}
	results, errs := make([]storetag.BrokerTables, len(ids)), make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { results[i], errs[i] = callBroker(ctx, cl, id, storetag.Tables, args) })
	}
	wg.Wait()
	var failed failures
	for i, id := range ids {
		failed.add(errs[i], "tables of broker %d", id)
	}
	if !slices.Contains(errs, nil) {
		return nil, cmp.Or(firstError(nil, failed), client.ExplainError(kerr.BrokerNotAvailable, ""))
	}
	return mergeTables(ids, results), failed.partialError()
}

// mergeTables combines the results of the brokers with the given IDs.
func mergeTables(brokers []int32, results []storetag.BrokerTables) (all []TableDescription) {
	byTopic, withoutLeader := map[string]*TableDescription{}, map[string]int{}
	for i, result := range results {
		for _, s := range result.Tables {
			d := byTopic[s.Topic]
			if d == nil {
				d = &TableDescription{Table: Table{Topic: s.Topic, Mode: s.Mode}}
				byTopic[s.Topic], withoutLeader[s.Topic] = d, s.NumPartitions
			}
			if d.Catalog.URL == "" {
				d.Catalog = result.Catalog
			}
			withoutLeader[s.Topic] -= s.LedPartitions
			d.add(brokers[i], &s)
		}
	}
	for _, topic := range sorts.SortedKeys(byTopic) {
		d := byTopic[topic]
		if n := withoutLeader[topic]; n > 0 {
			d.IsPartial = true
			d.Warnings = append(d.Warnings,
				fmt.Sprintf("The lag is unknown in %s without an available leader.", human.Count(n, "partition")))
		}
		d.normalize()
		all = append(all, *d)
	}
	return all
}

func (d *TableDescription) add(broker int32, s *storetag.TableStatus) {
	if d.MetadataLocation == "" || s.SequenceNumber > d.SequenceNumber {
		d.Table.Table = s.Table
	}
	d.LagRecords += s.LagRecords
	d.LagMs = max(d.LagMs, s.LagMs)
	d.RetentionHeld = d.RetentionHeld || s.RetentionHeld
	d.Partitions = append(d.Partitions, s.Partitions...)
	d.Warnings = append(d.Warnings, s.Warnings...)
	if s.KeepsLostChanges() {
		d.State = TableDiverged
		d.Warnings = append(d.Warnings, "The table has applied changes that the topic has lost in a restore or an "+
			"unclean election, so its rows can differ from the topic. Rebuild the table.")
	}
	if s.Error != "" {
		d.Errors = append(d.Errors, TableError{broker, s.Error})
	}
}

// normalize sets the state and removes duplicates. If two brokers claim to lead a partition, the newer leader is kept.
func (d *TableDescription) normalize() {
	sorts.SortFunc(d.Partitions, func(a, b storetag.TablePartition) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(b.LeaderEpoch, a.LeaderEpoch))
	})
	d.Partitions = nonNil(slices.CompactFunc(d.Partitions,
		func(a, b storetag.TablePartition) bool { return a.Partition == b.Partition }))
	sorts.Sort(d.Warnings)
	d.Warnings, d.Errors = nonNil(slices.Compact(d.Warnings)), nonNil(d.Errors)
	switch {
	case len(d.Errors) > 0:
		d.State = TableFailing
	case d.State == TableDiverged:
	case d.RetentionHeld:
		d.State = TableHoldsRetention
	case d.IsPartial:
		d.State = TableUnknown
	case d.MetadataLocation == "":
		d.State = TablePending
	default:
		d.State = TableOK
	}
}
