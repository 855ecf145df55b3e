//go:build e2e

package platform

import "fmt"

// addColumn adds a column to orders and stock, which the load then fills.
func addColumn(p *platform) {
	s := p.source
	s.mu.Lock()
	defer s.mu.Unlock()
	name := fmt.Sprint("extra", len(s.addedColumns))
	s.execLocked(fmt.Sprintf("ALTER TABLE orders ADD %s text; ALTER TABLE stock ADD %[1]s text", name))
	s.addedColumns = append(s.addedColumns, name)
}

// widenColumn adds a digit to the prices, and uses it in each row.
func widenColumn(p *platform) {
	p.source.priceScale++
	p.source.exec("ALTER TABLE stock ALTER price TYPE %s; UPDATE stock SET price = price + 1e-%d",
		p.source.priceType(), p.source.priceScale)
	p.operator.hasNarrowCopy = true
}

// addTable adds a table that has rows to the running connector. Its topic must get these rows.
func addTable(p *platform) {
	table := fmt.Sprint("added", len(p.source.tables))
	p.source.createTable(table, "name text NOT NULL")
	p.source.exec("INSERT INTO %s SELECT i, md5(i::text) FROM generate_series(1, 50) i", table)
	// The connector passes these inserts before it captures the table.
	p.awaitOrder(p.source.placeOrders(1, orderGap), p.capturedOrders())
	topic := p.addCapturedTopic(table)
	p.connectorNamed(captureConnector).alter(settings{"table.include.list": p.source.includeList()})
	p.source.exec("UPDATE %s SET name = 'changed' WHERE id %% 7 = 0; DELETE FROM %[1]s WHERE id %% 11 = 0", table)

	// The journal cannot tell which rows of a snapshot a later restore may lose, so the snapshot must end first.
	if err := p.poll(topic.comparison(p.readBatch()).check); err != nil {
		p.t.Errorf("the output %s has no complete snapshot: %v", topic.name, err)
	}
}
