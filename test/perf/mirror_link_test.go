package main

import (
	"io"
	"net"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
)

func TestLinkDelaysConsecutiveWritesOnlyOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const delay = 25 * time.Millisecond
		sender, src := net.Pipe()
		dst, receiver := net.Pipe()
		go copyDelayed(dst, src, delay)
		began := time.Now()
		for _, text := range []string{"a", "b", "c"} {
			io.WriteString(sender, text)
		}
		sender.Close()
		if got, err := io.ReadAll(receiver); string(got) != "abc" || time.Since(began) != delay {
			t.Errorf("received %q and %v after %v, want abc after %v", got, err, time.Since(began), delay)
		}
	})
}
