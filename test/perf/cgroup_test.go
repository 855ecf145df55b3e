package main

import "testing"

func TestCgroupLayoutOfBothVersions(t *testing.T) {
	for membership, want := range map[string]cgroupLayout{
		"4:memory:/a/b\n1:cpu:/\n0::/\n": {"/cg/memory/a/b", "/cg/memory/a/b", "memory.limit_in_bytes", "rss"},
		"0::/user.slice/login.scope\n":   {"/cg/user.slice/login.scope", "/cg/user.slice", "memory.max", "anon"},
		"0::/\n":                         {"/cg", "/cg", "memory.max", "anon"},
		"1:cpu:/\n":                      {},
	} {
		if got, err := findCgroupLayout("/cg", membership); got != want || (err != nil) != (want.home == "") {
			t.Errorf("%q: got %+v, %v; want %+v", membership, got, err, want)
		}
	}
}
