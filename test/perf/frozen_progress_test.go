package main

import (
	"io"
	"strings"
	"testing"
	"time"
)

func TestOutageEndsWithTheMarkedTick(t *testing.T) {
	p := newFleetProgress([]string{javaLibrary}, 1)
	p.nextTick()
	marked := p.mark()
	producer := stream{clientKind: clientKind{javaLibrary, producerRole}}
	consumer := stream{clientKind: clientKind{javaLibrary, consumerRole}}
	for second, tick := range []int{marked - 1, marked + 1, marked, marked} {
		p.observe(producer, tick, time.Unix(int64(second), 0))
		p.observe(consumer, tick, time.Unix(int64(second), 0))
	}
	produced, consumed := p.reachedAt[producer].Unix(), p.reachedAt[consumer].Unix()
	if produced != 2 || consumed != 1 {
		t.Errorf("the producer has recovered after %d s and the consumer after %d s, want 2 and 1", produced, consumed)
	}
}

func TestErrorOfAClientFailsTheMeasurement(t *testing.T) {
	f := &fleet{progress: newFleetProgress([]string{javaLibrary}, 1)}
	f.readReports(javaLibrary, strings.NewReader("a log line\nerror record expired\n"), io.Discard)
	if err := f.progress.err; err == nil || err.Error() != "java: error record expired" {
		t.Errorf("got %v", err)
	}
}

func TestOutagesAreGroupedAroundTimeouts(t *testing.T) {
	got := formatModes([]float64{31900, 2600, 2100, 4000, 31920})
	if want := "3 × 2.1–4.0 s, 2 × 31.9 s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
