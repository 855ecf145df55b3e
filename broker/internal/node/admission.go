package node

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/cpus"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka/config"
)

const (
	// lowDiskPercent is the free space of a log directory below which the work that frees space is urgent.
	lowDiskPercent = 10
	// diskCheckInterval is the shortest time between two checks of the free space.
	diskCheckInterval = 5 * time.Second
)

// backgroundWork connects the admission control to the node's settings and disks.
//
// Differs from Kafka: compaction, tiered storage and moves between log directories pause while they delay producers,
// down to the share moldau.background.min.cpu.percent of the CPUs. Kafka limits them only by fixed byte rates.
type backgroundWork struct {
	*admission.Controller
	config    func() *config.Broker
	isDiskLow atomic.Bool
	// checkDisks asks watchDisks to update isDiskLow.
	checkDisks chan struct{}
}

func newBackgroundWork(config func() *config.Broker) *backgroundWork {
	w := &backgroundWork{config: config, checkDisks: make(chan struct{}, 1)}
	w.Controller = admission.New(w.limits)
	return w
}

func (w *backgroundWork) limits() admission.Limits {
	if w.IsProtecting() {
		select {
		case w.checkDisks <- struct{}{}:
		default:
		}
	}
	b := w.config()
	l := admission.Limits{CPUs: float64(cpus.Available()), MinShare: float64(b.BackgroundMinCPUPercent) / 100}
	// Retention waits for uploads and for Iceberg tables, so these kinds free disk space too.
	for _, k := range []admission.Kind{admission.Compaction, admission.Move, admission.Upload, admission.Iceberg} {
		l.IsUrgent[k] = w.isDiskLow.Load()
	}
	return l
}

// watchDisks checks the free space while background work may have to pause. It has its own goroutine, because a failing
// disk can block the check.
func (w *backgroundWork) watchDisks(ctx context.Context, dirs func() []storage.DirInfo) {
	for {
		select {
		case <-w.checkDisks:
		case <-ctx.Done():
			return
		}
		w.isDiskLow.Store(slices.ContainsFunc(dirs(), func(d storage.DirInfo) bool {
			return d.UsableBytes >= 0 && d.UsableBytes <= d.TotalBytes/100*lowDiskPercent
		}))
		_ = pause.For(ctx, diskCheckInterval) // The select above notices the end of ctx.
	}
}

// heldBack returns the names of the kinds of work that have had little more than their minimum share for minutes.
func (w *backgroundWork) heldBack() (names []string) {
	for k, s := range w.Stats().Kinds {
		if s.IsHeldBack {
			names = append(names, admission.Kind(k).String())
		}
	}
	return names
}
