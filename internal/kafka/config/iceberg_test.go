package config

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestParsePartitioning(t *testing.T) {
	for text, want := range map[string]string{
		"none":    "[]",
		"country": "[{country identity}]",
		" HOURS( kafka.timestamp ), bucket(8,id) , truncate(2, id), id": "[{kafka.timestamp hour} {id bucket[8]} " +
			"{id truncate[2]} {id identity}]",
		"":                           "not a list",
		"a b":                        "not a list",
		"a,,b":                       "not a list",
		"day(a":                      "not a list",
		"day(3, a)":                  "takes only a column",
		"bucket(a)":                  "takes a positive number",
		"bucket(0, a)":               "takes a positive number",
		"truncate(2147483648, a)":    "takes a positive number",
		"week(a)":                    "week is not one of",
		"a, a":                       "two transforms",
		"day(a), hours(a)":           "two transforms",
		"bucket(2, a), bucket(3, a)": "two transforms",
		"bucket(2,a), buckets(3,a)":  "two transforms",
		"a,b,c,d,e,f,g,h,i":          "more than 8 fields",
	} {
		fields, err := parsePartitioning(text)
		got := fmt.Sprint(fields)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func brokerWith(t *testing.T, overrides ...string) *Broker {
	t.Helper()
	static, _, err := Load(Sources{Defaults: Defaults(), Overrides: overrides})
	if err != nil {
		t.Fatal(err)
	}
	return static.Broker
}

func TestTableSettingsAreResolved(t *testing.T) {
	b := brokerWith(t, "moldau.iceberg.catalog.url=https://lake.example/api/")
	if c := b.Iceberg.Catalog; c.URL != "https://lake.example/api" || c.Namespace != TableNamespace {
		t.Errorf("the catalog is %+v", c)
	}
	if got := b.TopicDefaults.Table; got.Enabled || fmt.Sprint(got.PartitionBy) != "[{kafka.timestamp day}]" {
		t.Errorf("the default table is %+v", got)
	}
	got := b.ResolveTopic(map[string]string{
		"iceberg.mode": "upsert", "iceberg.commit.interval.ms": "1000", "iceberg.snapshot.retention.ms": "2000",
	}).Table
	if got.PartitionBy != nil || got.SnapshotRetention != 10*time.Second {
		t.Errorf("the table of upserts is %+v", got)
	}
}

func TestValidateTable(t *testing.T) {
	type settings = map[string]string
	withStore, enabled := brokerWith(t, "moldau.store.url=/store"), settings{"iceberg.enable": "true"}
	upsert := settings{"iceberg.enable": "true", "iceberg.mode": "upsert"}
	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"a new table":            {withStore.ValidateTopic(nil, upsert), "<nil>"},
		"no store":               {brokerWith(t).ValidateTopic(nil, enabled), "--store"},
		"another mode":           {withStore.ValidateTopic(enabled, upsert), "in the mode append"},
		"the default mode":       {withStore.ValidateTopic(upsert, enabled), "in the mode upsert"},
		"disabling":              {withStore.ValidateTopic(upsert, settings{}), "<nil>"},
		"an invalid spec":        {withStore.ValidateTopic(nil, settings{"iceberg.partition.by": "a b"}), "Use auto"},
		"an internal topic":      {withStore.ValidateTableTopic("_schemas", enabled), "internal topic"},
		"another internal value": {withStore.ValidateTableTopic("_schemas", settings{"segment.ms": "9"}), "<nil>"},
	} {
		if got := fmt.Sprint(c.err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
