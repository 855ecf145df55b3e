package rate

import "testing"

func TestQuotaPrecedenceMatchesKafka(t *testing.T) {
	both := Client{"u", "c"}
	user := Client{User: "u"}
	client := Client{ClientID: "c"}
	bounds := Bounds{{Client{"v", "c"}, Exact, Exact}: 99, {Client{ClientID: "d"}, Absent, Exact}: 99}
	if _, _, _, ok := bounds.Find(both); ok {
		t.Error("the quota of another client matched")
	}
	for i, level := range []struct {
		entity  Entity
		sharers Client
	}{ // The quota entities below are listed from the lowest to the highest precedence.
		{Entity{Client{}, Absent, Default}, client},
		{Entity{client, Absent, Exact}, client},
		{Entity{Client{}, Default, Absent}, user},
		{Entity{Client{}, Default, Default}, both},
		{Entity{client, Default, Exact}, both},
		{Entity{user, Exact, Absent}, user},
		{Entity{user, Exact, Default}, both},
		{Entity{both, Exact, Exact}, both},
	} {
		bounds[level.entity] = float64(i)
		e, sharers, bound, _ := bounds.Find(both)
		if e != level.entity || sharers != level.sharers || bound != float64(i) {
			t.Errorf("%+v: found %+v for %+v", level, e, sharers)
		}
	}
}
