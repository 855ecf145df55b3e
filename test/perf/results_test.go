package main

import (
	"encoding/json"
	"testing"

	"moldau.dev/moldau/internal/client/loadgen"
)

// The stored result files must remain readable after changes to the JSON format.
func TestStoredResultsAreReadable(t *testing.T) {
	runs, err := readResults("results")
	if err != nil {
		t.Fatal(err)
	}
	loads := 0
	for _, r := range runs {
		for _, l := range r.Loads {
			result := &loadgen.Result{}
			if err := json.Unmarshal(l.Result, result); err != nil {
				t.Errorf("%s of %v: %v", l.Name, r.Started, err)
			}
			if result.Schema != loadgen.Schema || result.Cluster.ClusterID == "" || result.Seconds == 0 {
				t.Errorf("%s of %v: the result has no schema, cluster ID or duration: %+v", l.Name, r.Started, result)
			}
			loads++
		}
	}
	if loads == 0 {
		t.Error("the result files contain no loads")
	}
}
