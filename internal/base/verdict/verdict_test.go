package verdict

import (
	"encoding/json"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
)

func TestAndKeepsTheWorseVerdict(t *testing.T) {
	bestFirst := []Verdict{
		Prove(time.UnixMilli(2)), Prove(time.UnixMilli(1)), Unknownf("timeout"), Disprove(time.UnixMilli(3), "gap"),
	}
	for i, a := range bestFirst {
		for j, b := range bestFirst {
			if got, want := a.And(b), bestFirst[max(i, j)]; got != want {
				t.Errorf("%v and %v is %v, want %v", a, b, got, want)
			}
		}
	}
}

func TestMissingOrNewResultIsUnknown(t *testing.T) {
	for text, want := range map[string]Result{
		`{}`: Unknown, `{"result":"likely"}`: Unknown,
		`{"result":"proven"}`: Proven, `{"result":"disproven"}`: Disproven,
	} {
		var v Verdict
		must.OK(t, json.Unmarshal([]byte(text), &v))
		if v.Result != want {
			t.Errorf("%s is %v, want %v", text, v.Result, want)
		}
	}
}
