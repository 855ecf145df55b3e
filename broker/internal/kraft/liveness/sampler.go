package liveness

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/base/diskwatch"
	"moldau.dev/moldau/broker/internal/kraft/loadreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/cpus"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// cpuSamples is the number of samples over which Report.CPUs is measured.
	cpuSamples = 6
	// silentTime is how long a listener must have had no traffic to be in Report.SilentListeners.
	silentTime = 2 * time.Second
)

// SamplerOptions connects a Sampler to its node. None of the functions may wait for a disk.
type SamplerOptions struct {
	NodeID kafka.NodeID
	Disks  *diskwatch.FS
	// Image returns the newest committed metadata.
	Image func() *metadata.Image
	// Followers returns the progress of the followers since its previous call. It is nil without the broker role.
	Followers func() []loadreport.Follower
	// SilentListeners returns the listeners that wait for connections, and have had no traffic for the given time.
	SilentListeners func(time.Duration) []string
	// Dial opens a plain connection. If it is nil, TCP is used.
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
	Logger *slog.Logger
}

// Sampler measures the symptoms that one node can see. It is safe for concurrent use.
type Sampler struct {
	o         SamplerOptions
	listeners listenerWatch
	// Only Run uses followers and cpu.
	followers followerHistory
	cpu       []cpuSample

	mu       sync.Mutex // Guards the fields below. No other lock is acquired while it is held.
	symptoms []Symptom
	cpus     float64
}

type cpuSample struct {
	at   time.Time
	used time.Duration
}

// NewSampler returns a Sampler that has no symptoms until Run is called.
func NewSampler(o SamplerOptions) *Sampler {
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	return &Sampler{o: o, listeners: listenerWatch{
		dial: o.Dial, cancels: map[endpoint]context.CancelFunc{}, failingSince: map[endpoint]time.Time{},
	}}
}

// Run takes samples until ctx is done. It calls onSymptoms, which must not block, after each sample that has symptoms.
func (s *Sampler) Run(ctx context.Context, onSymptoms func()) {
	defer s.listeners.running.Wait()
	ticker := time.NewTicker(sampleInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		symptoms := diskSymptoms(s.o.NodeID, s.o.Disks.Sample())
		if s.o.Followers != nil {
			s.listeners.follow(ctx, watchedEndpoints(s.o.NodeID, s.o.Image()))
			symptoms = slices.Concat(symptoms, s.listeners.symptoms(), s.followers.advance(s.o.Followers()))
		}
		sorts.SortFunc(symptoms, compareSymptoms)
		s.publish(symptoms[:min(len(symptoms), maxSymptoms)])
		if len(symptoms) > 0 {
			onSymptoms()
		}
	}
}

func (s *Sampler) publish(symptoms []Symptom) {
	latest := cpuSample{at: time.Now(), used: cpus.Used()}
	s.cpu = append(s.cpu[max(len(s.cpu)-cpuSamples, 0):], latest)
	elapsed := max(latest.at.Sub(s.cpu[0].at), sampleInterval)

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, symptom := range symptoms {
		if _, isKnown := slices.BinarySearchFunc(s.symptoms, symptom, compareSymptoms); !isKnown {
			// Log on another goroutine, because the log may be a file on the disk that hangs.
			go s.o.Logger.Warn("This node sees a symptom of a fault", "cause", symptom.Cause,
				"detail", symptom.Describe(s.o.NodeID),
				"hint", "'moldau cluster health' shows what the controller does")
		}
	}
	s.symptoms = symptoms
	s.cpus = float64(latest.used-s.cpu[0].used) / float64(elapsed)
}

// Symptoms returns the symptoms of the last sample. The caller must not modify the result.
func (s *Sampler) Symptoms() []Symptom {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.symptoms
}

// Report returns the node's current report. Its cost grows with the number of connections.
func (s *Sampler) Report() *Report {
	silent := s.o.SilentListeners(silentTime)
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Report{Symptoms: s.symptoms, CPUs: s.cpus, SilentListeners: silent}
}
