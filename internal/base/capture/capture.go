// Package capture collects the log or the output of the code under test.
package capture

import (
	"strings"
	"sync"

	"moldau.dev/moldau/internal/base/must"
)

// Buffer is an io.Writer that a test can read while other goroutines write to it. The zero value is empty.
type Buffer struct {
	mu   sync.Mutex // mu guards text.
	text strings.Builder
}

// Write appends p. It never fails.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// String returns what has been written since the last Reset.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Reset empties the buffer.
func (b *Buffer) Reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text.Reset()
}

// Count returns how often the buffer contains a text.
func (b *Buffer) Count(text string) int { return strings.Count(b.String(), text) }

// Want ends the test unless the buffer contains a text exactly the given number of times.
func (b *Buffer) Want(t must.TB, text string, times int) {
	t.Helper()
	if got := b.Count(text); got != times {
		t.Fatalf("%q was written %d times, want %d:\n%s", text, got, times, b)
	}
}
