package main

import (
	"strings"
	"testing"
)

func TestReportPassesOnlyIfEveryBudgetIsKnownToHold(t *testing.T) {
	for want, change := range map[string]func(map[string]result){
		"100.0 MB ok":       func(map[string]result) {},
		"100.1 MB exceeded": func(results map[string]result) { results["size"] = result{Value: 100.1} },
		"- unknown":         func(results map[string]result) { delete(results, "size") },
	} {
		results := map[string]result{}
		for _, b := range budgets {
			results[b.key] = result{Value: b.limit}
		}
		change(results)
		var table strings.Builder
		if err := report(&table, results); (err == nil) != strings.HasSuffix(want, "ok") {
			t.Errorf("%s: the error is %v", want, err)
		}
		if !strings.Contains(strings.Join(strings.Fields(table.String()), " "), "binary 100.0 MB "+want) {
			t.Errorf("the table lacks %q:\n%s", want, &table)
		}
	}
}
