package registry

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/schema/validation"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry/catalog"
	"moldau.dev/moldau/internal/service/servicetest"
)

// startAndCaptureRegistry starts a node. It returns the URL of the node's registry, and a channel that receives the
// registry instance after the first request.
func startAndCaptureRegistry(t *testing.T, settings ...string) (string, <-chan *registry) {
	opened := make(chan *registry, 1)
	open := func(host *service.Host) (service.Handler, error) {
		handler, err := Open(host)
		opened <- handler.(*registry)
		return handler, err
	}
	t.Parallel()
	return servicetest.Start(t, service.Services{servicetest.Stub(service.Registry, open)}, 1, settings...)[0].Registry,
		opened
}

// writeStale submits a registry write that was computed from an outdated snapshot of _schemas, so that the request
// handler has to run again.
func writeStale(t *testing.T, r *registry, handle func(*call) (any, error)) (any, error) {
	ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
	defer cancel()
	c := &call{ctx: ctx, route: &route{permission: none, handle: handle}}
	return r.write(c, outcome{base: &snapshot{state: new(catalog.State)}, records: make([]catalog.Record, 1)})
}

func TestRetriedWriteDoesNotWaitForCPULimit(t *testing.T) {
	base, opened := startAndCaptureRegistry(t)
	expect(t, send(t, base, `PUT /config {"compatibility":"FULL"}`), "200")
	r := <-opened
	defer must.Get(r.cpuPool.Acquire(t.Context(), math.MaxInt64))(t).Release()
	if _, err := writeStale(t, r, func(c *call) (any, error) { return nil, c.beginStep() }); err != nil {
		t.Error(err)
	}
}

func TestSlowWriteReleasesWriteLockAndIsRetried(t *testing.T) {
	base, opened := startAndCaptureRegistry(t)
	expect(t, send(t, base, `PUT /config {"compatibility":"FULL"}`), "200")
	r, decisions := <-opened, 0
	_, err := writeStale(t, r, func(c *call) (any, error) {
		decisions++
		if decisions == 1 {
			must.Eventually(t, "the write lock to time out", func() bool { return c.beginStep() != nil })
			return nil, errors.New("a handler may report the timeout as a different error")
		}
		writing, err := r.writePool.TryAcquire(fair.Client{}, 1)
		writing.Release()
		if err != nil {
			return nil, err
		}
		c.body = []byte(`{"compatibility":"NONE"}`)
		return c.setConfig()
	})
	if err != nil || decisions != 2 {
		t.Errorf("got %d handler runs and error %v, want 2 runs and no error", decisions, err)
	}
	expect(t, send(t, base, "GET /config"), "NONE")
}

func TestSchemaIDValidationWaitsForCPUOnlyIfSchemaIsNotCached(t *testing.T) {
	base, opened := startAndCaptureRegistry(t)
	for _, name := range []string{"A", "B"} {
		text := fmt.Sprintf(`{"type":"fixed","name":%q,"size":1}`, name)
		expect(t, send(t, base, fmt.Sprintf(`POST /subjects/%s/versions {"schema":%q}`, name, text)), "200")
	}
	r := <-opened
	r.parsed.Clear()
	inspect := func(timeout time.Duration, id byte) (validation.Findings, error) {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		batch := record.NewBuilder(record.NewOptions(0))
		batch.Append(0, nil, []byte{0, 0, 0, 0, id, 'x'})
		rules := &config.SchemaValidation{ChecksValues: true, ValueSubject: config.RecordNameStrategy}
		return r.Inspect(ctx, "t", rules, batch.Build())
	}
	if found, err := inspect(time.Minute, 1); found.Count != 0 || err != nil {
		t.Errorf("with a free pool: got %v and error %v, want no findings", found, err)
	}
	defer must.Get(r.cpuPool.Acquire(t.Context(), math.MaxInt64))(t).Release()
	if found, err := inspect(time.Minute, 1); found.Count != 0 || err != nil {
		t.Errorf("cached schema with a full pool: got %v and error %v, want no findings", found, err)
	}
	if found, err := inspect(10*time.Millisecond, 2); found.Count != 0 || err == nil {
		t.Errorf("uncached schema with a full pool: got %v and error %v, want an error and no findings", found, err)
	}
}
