package main

import (
	"strings"
	"testing"
	"time"
)

// Each command waits for the other, so they end only if the first one runs again after its turn.
func TestCommandsTakeTurnsUntilAllHaveEnded(t *testing.T) {
	c := clone{dir: t.TempDir()}
	first := c.command(t.Context(), "touch a; until [ -e b ]; do :; done; touch c")
	second := c.command(t.Context(), "until [ -e a ]; do :; done; touch b; until [ -e c ]; do :; done; exit 3")
	times, err := runInTurns(turn{first, time.Millisecond}, turn{second, time.Millisecond})
	if times[0] <= 0 || err == nil || !strings.HasSuffix(err.Error(), "exit status 3") {
		t.Errorf("got the times %v and the error %v, want a time and exit status 3", times, err)
	}
}
