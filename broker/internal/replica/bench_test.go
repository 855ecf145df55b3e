package replica

import (
	"math"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// BenchmarkAppend is the life of a produce of one record, from its append until it
// is acknowledged, on a disk in memory.
func BenchmarkAppend(b *testing.B) {
	for _, bench := range []struct {
		name          string
		replicas      []kafka.NodeID
		acks          Acks
		flushMessages int64
		clients       int // For each processor.
	}{
		{"one client", []kafka.NodeID{1}, AcksAll, math.MaxInt64, 0},
		{"many clients", []kafka.NodeID{1}, AcksAll, math.MaxInt64, 32},
		{"many clients, followers", []kafka.NodeID{1, 2, 3}, AcksLeader, math.MaxInt64, 32},
		{"many clients, flush.messages=1", []kafka.NodeID{1}, AcksAll, 1, 32},
	} {
		b.Run(bench.name, func(b *testing.B) {
			w := newWorld(b)
			w.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = bench.flushMessages })
			r := w.create(bench.replicas...)
			b.ReportAllocs()
			if bench.clients == 0 {
				one := newProducer(w, r, bench.acks)
				for b.Loop() {
					one.produce(b)
				}
				return
			}
			b.SetParallelism(bench.clients)
			b.RunParallel(func(pb *testing.PB) {
				one := newProducer(w, r, bench.acks)
				for pb.Next() {
					one.produce(b)
				}
			})
		})
	}
}

type producer struct {
	m        *Manager
	r        *Replica
	acks     Acks
	batch    record.Batch
	appends  Appends
	appended [1]Appended
	settled  func(bool)
	done     chan struct{}
}

func newProducer(w *world, r *Replica, acks Acks) *producer {
	p := &producer{m: w.m, r: r, acks: acks, batch: batch(1), done: make(chan struct{}, 1)}
	p.settled = func(bool) { p.done <- struct{}{} }
	return p
}

func (p *producer) produce(b *testing.B) {
	p.batch.SetBaseOffset(0)
	a, err := p.appends.Append(p.r, p.batch, p.acks, producerstate.Append{Origin: record.Client})
	p.appends.Done()
	if err != nil {
		b.Error(err)
	}
	p.appended[0] = a
	p.m.Await(p.appended[:], time.Minute, p.settled)
	<-p.done
}
