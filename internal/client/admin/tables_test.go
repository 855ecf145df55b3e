package admin

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

func TestMergeTables(t *testing.T) {
	view := func(sequence int64, lag storetag.TableLag, p storetag.TablePartition, err string) storetag.BrokerTables {
		return storetag.BrokerTables{Tables: []storetag.TableStatus{{
			Topic: "orders", Table: storetag.Table{MetadataLocation: "m", SequenceNumber: sequence, Rows: sequence},
			TableLag: lag, NumPartitions: 4, LedPartitions: 1, Partitions: []storetag.TablePartition{p},
			Error: err, Warnings: []string{"A merge has failed."},
		}}}
	}
	results := []storetag.BrokerTables{
		view(5, storetag.TableLag{LagRecords: 1, LagMs: 30}, storetag.TablePartition{Partition: 1, Leader: 1}, ""),
		view(7, storetag.TableLag{LagRecords: 2, LagMs: 20, RetentionHeld: true}, storetag.TablePartition{}, "denied"),
		view(6, storetag.TableLag{}, storetag.TablePartition{Partition: 1, Leader: 3, LeaderEpoch: 1}, ""),
		{}, // This broker has not responded.
	}
	results[1].Catalog.URL = "http://two/iceberg"
	want := []TableDescription{{
		Table: Table{
			Topic: "orders", State: TableFailing, IsPartial: true,
			Table:    storetag.Table{MetadataLocation: "m", SequenceNumber: 7, Rows: 7},
			TableLag: storetag.TableLag{LagRecords: 3, LagMs: 30, RetentionHeld: true},
			Errors:   []TableError{{2, "denied"}},
			Warnings: []string{"A merge has failed.", "The lag is unknown in 1 partition without an available leader."},
		},
		Partitions: []storetag.TablePartition{{}, {Partition: 1, Leader: 3, LeaderEpoch: 1}},
		Catalog:    results[1].Catalog,
	}}
	if diff := cmp.Diff(want, mergeTables([]int32{1, 2, 3, 4}, results)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestTableOfUpsertsWithLostChangesIsDiverged(t *testing.T) {
	for mode, want := range map[string]TableState{"append": TableOK, "upsert": TableDiverged} {
		status := storetag.TableStatus{Mode: mode, Table: storetag.Table{MetadataLocation: "m", LostOffsets: 1}}
		got := mergeTables([]int32{1}, []storetag.BrokerTables{{Tables: []storetag.TableStatus{status}}})[0]
		if got.State != want || (len(got.Warnings) == 0) != (want == TableOK) {
			t.Errorf("%s: got %+v", mode, got.Table)
		}
	}
}

func TestTableSnippets(t *testing.T) {
	const spark = "spark-sql --packages " + sparkRuntime + ` \
  --conf spark.sql.catalog.lake=org.apache.iceberg.spark.SparkCatalog \
  --conf spark.sql.catalog.lake.type=rest \
  --conf spark.sql.catalog.lake.uri=http://host/iceberg \
`
	for _, c := range []struct {
		catalog       storetag.Catalog
		duckDB, spark string
	}{
		{storetag.Catalog{}, `SELECT * FROM iceberg_scan('/it''s/v1.json');`, ""},
		{
			storetag.Catalog{URL: "http://host/iceberg", Namespace: "moldau"},
			`ATTACH '' AS lake (TYPE iceberg, ENDPOINT 'http://host/iceberg', AUTHORIZATION_TYPE 'none');
SELECT * FROM lake.moldau."a.b";`,
			spark + "  -e 'SELECT * FROM lake.moldau.`a.b` LIMIT 10'",
		},
		{
			storetag.Catalog{URL: "http://host/iceberg", Namespace: "eu-1", Warehouse: "w 1", RequiresLogin: true},
			`ATTACH 'w 1' AS lake (TYPE iceberg, ENDPOINT 'http://host/iceberg', ` +
				`CLIENT_ID 'USER', CLIENT_SECRET 'PASSWORD');
SELECT * FROM lake."eu-1"."a.b";`,
			spark + `  --conf 'spark.sql.catalog.lake.warehouse=w 1' \
  --conf spark.sql.catalog.lake.credential=USER:PASSWORD \
` + "  -e 'SELECT * FROM lake.`eu-1`.`a.b` LIMIT 10'",
		},
	} {
		if got := tableSnippets("a.b", "/it's/v1.json", c.catalog); got.DuckDB != c.duckDB || got.Spark != c.spark {
			t.Errorf("%+v:\n%s\n%s", c.catalog, got.DuckDB, got.Spark)
		}
	}
}

func TestTableIsUnknownIfALeaderHasNotResponded(t *testing.T) {
	status := storetag.TableStatus{Table: storetag.Table{MetadataLocation: "m"}, NumPartitions: 2, LedPartitions: 1}
	got := mergeTables([]int32{1}, []storetag.BrokerTables{{Tables: []storetag.TableStatus{status}}})[0]
	if got.State != TableUnknown {
		t.Errorf("got %+v", got.Table)
	}
}
