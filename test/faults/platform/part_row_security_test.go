//go:build e2e

package platform

// addRestrictedTable adds a table of which the capture's user sees only half. Its topic must get all rows, once the
// connector has reported the obstacle and the operator has removed it.
func addRestrictedTable(p *platform) {
	p.source.createTable("salaries", "cents bigint NOT NULL")
	p.source.exec(`INSERT INTO salaries SELECT i, 1000 * i FROM generate_series(1, 10) i;
		ALTER TABLE salaries ENABLE ROW LEVEL SECURITY;
		CREATE POLICY low ON salaries USING (cents <= 5000)`)
	p.operator.hasRowSecurity = true
}
