package mysql

import (
	"encoding/json"
	"testing"

	"moldau.dev/moldau/connect"
)

func TestOffsetIncludesHistoryPosition(t *testing.T) {
	const uuid = "3e11fa47-71ca-11e1-9e33-c80aa9429562"
	at := func(file string, position int64, gtids string) offset {
		return offset{File: file, Position: position, GTIDs: gtids}
	}
	for name, test := range map[string]struct {
		offset, recorded offset
		want             bool
	}{
		"same position":         {at("b.000001", 9, ""), at("b.000001", 9, ""), true},
		"later position":        {at("b.000001", 9, ""), at("b.000001", 10, ""), false},
		"longer file number":    {at("b.1000000", 4, ""), at("b.999999", 10, ""), true},
		"later event":           {at("b.000001", 9, ""), offset{File: "b.000001", Position: 9, Event: 1}, false},
		"after a failover":      {at("b.000001", 4, uuid+":1-5"), at("b.000007", 9, uuid+":1-4"), true},
		"later GTID":            {at("b.000007", 9, uuid+":1-4"), at("b.000001", 4, uuid+":1-5"), false},
		"before Debezium's DDL": {at("b.000001", 9, uuid+":1-4"), at("b.000001", 99, uuid+":1-4"), false},
		"later MariaDB GTID":    {at("b.000001", 9, "0-1-9"), at("b.000001", 4, "0-2-10"), false},
		"GTIDs enabled later":   {at("b.000001", 4, "0-1-9"), at("b.000009", 4, ""), true},
	} {
		if got, err := test.offset.includes(test.recorded); got != test.want || err != nil {
			t.Errorf("%s: got %t and %v, want %t", name, got, err, test.want)
		}
	}
}

func TestParseOffset(t *testing.T) {
	for text, isValid := range map[string]bool{
		`{"file": "b.000001", "pos": 4, "snapshot": true, "transaction_id": null, "ts_sec": 1}`: true,
		`{"file": "b.000001"}`:                              false,
		`{"file": "b.000001", "pos": "4"}`:                  false,
		`{"file": "b.000001", "pos": 4, "gtids": "0'; --"}`: false,
	} {
		var stored connect.Offset
		if err := json.Unmarshal([]byte(`{"offset": `+text+`}`), &stored); err != nil {
			t.Fatal(err)
		}
		if o, err := parseOffset(stored.Offset); (err == nil) != isValid || isValid && !o.isInSnapshot() {
			t.Errorf("%s: got %+v and %v", text, o, err)
		}
	}
}
