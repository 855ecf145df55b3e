package admin

import (
	"fmt"
	"testing"

	"moldau.dev/moldau/internal/client"
)

func TestMembersOfOneProcessAreOneInstance(t *testing.T) {
	got := fmt.Sprint(instancesOf(&client.Group{Members: []client.Member{
		{ProcessID: "b", Tasks: &client.Tasks{Warmup: client.Assignment{"0": {2}}}},
		{ProcessID: "a", Tasks: &client.Tasks{Active: client.Assignment{"0": {10}}}},
		{ProcessID: "a", Tasks: &client.Tasks{Active: client.Assignment{"0": {2}}}},
		{ProcessID: "a", Tasks: &client.Tasks{Standby: client.Assignment{"1": {0}}}},
	}}))
	if want := "[{a   0 [0_2 0_10] [1_0] []} {b   0 [] [] [0_2]}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
