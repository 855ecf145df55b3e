//go:build e2e

package mysql

import (
	"fmt"
	"testing"

	"moldau.dev/moldau/test/harness/dataserver"
)

// BenchmarkBinlog measures the time per inserted row from the binlog to the records of a batch.
func BenchmarkBinlog(b *testing.B) {
	const rowsPerStatement = 500
	f := newFixture(b, dataserver.StartMySQL(b))
	f.exec("CREATE TABLE t (id SERIAL, n INT, name VARCHAR(40), price DECIMAL(10, 2), at DATETIME(3), note TEXT)")
	run := f.startStreaming()
	run.Crash()
	for range b.N/rowsPerStatement + 1 {
		f.exec(
			fmt.Sprintf("INSERT INTO t WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < %d) "+
				"SELECT NULL, n, MD5(n), n / 7, NOW(3), REPEAT('x', 50) FROM s", rowsPerStatement),
		)
	}
	b.ReportAllocs()
	b.ResetTimer()
	run.Restart()
	for count := 0; count < b.N; {
		batch, err := run.Poll()
		if err != nil {
			b.Fatal(err)
		}
		count += len(batch.Records)
	}
}
