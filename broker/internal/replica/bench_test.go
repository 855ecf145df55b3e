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

// BenchmarkAppend measures a one-record produce from the append to the acknowledgement, on an in-memory file system.
func BenchmarkAppend(b *testing.B) {
	for _, bench := range []struct {
		name          string
		replicas      []kafka.NodeID
		acks          Acks
		flushMessages int64
		clients       int // clients is the number of clients per CPU.
	}{
		{"one client", []kafka.NodeID{1}, AcksAll, math.MaxInt64, 0},
		{"many clients", []kafka.NodeID{1}, AcksAll, math.MaxInt64, 32},
		{"many clients, followers", []kafka.NodeID{1, 2, 3}, AcksLeader, math.MaxInt64, 32},
		{"many clients, flush.messages=1", []kafka.NodeID{1}, AcksAll, 1, 32},
	} {
		b.Run(bench.name, func(b *testing.B) {
			fx := newFixture(b)
			fx.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = bench.flushMessages })
			r := fx.create(bench.replicas...)
			b.ReportAllocs()
			if bench.clients == 0 {
				one := newProducer(fx, r, bench.acks)
				for b.Loop() {
					one.produce(b)
				}
				return
			}
			b.SetParallelism(bench.clients)
			b.RunParallel(func(pb *testing.PB) {
				one := newProducer(fx, r, bench.acks)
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
	onDone   func(bool)
	done     chan struct{}
}

func newProducer(fx *fixture, r *Replica, acks Acks) *producer {
	p := &producer{m: fx.m, r: r, acks: acks, batch: batch(1), done: make(chan struct{}, 1)}
	p.onDone = func(bool) { p.done <- struct{}{} }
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
	p.m.Await(p.appended[:], time.Minute, p.onDone)
	<-p.done
}
