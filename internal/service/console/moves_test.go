package console

import (
	"encoding/json"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/client/admin"
	ops "moldau.dev/moldau/internal/kafka/extension/operations"
)

func TestMovesHaveTheReasonsOfTheBalancer(t *testing.T) {
	v := newMovesView(
		[]admin.Reassignment{{Topic: "orders", Partition: 0}, {Topic: "orders", Partition: 1}},
		&ops.BalancerStatus{Moves: []ops.BalancerMove{{Topic: "orders", Partition: 1, Reason: "rack"}}},
		[]ops.Decommission{{Stalls: []ops.DecommissionStall{{Hint: "run 'moldau cluster nodes'"}}}},
		func(command string) string { return command + " -b here" })
	text, _ := json.Marshal(v)
	if v.Moves[0].Reason != "" || v.Moves[1].Reason != "rack" || !strings.Contains(string(text), "nodes -b here'") {
		t.Errorf("got %s", text)
	}
}
