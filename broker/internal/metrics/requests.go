package metrics

import (
	"reflect"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	counts "moldau.dev/moldau/broker/internal/base/histogram"
	"moldau.dev/moldau/broker/internal/base/percpu"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// These constants bound the arrays of request counters. An API version above maxVersion is counted as maxVersion, and
// an error code above maxCode as UNKNOWN_SERVER_ERROR.
const (
	maxVersion = 31
	maxCode    = 191
	// fetchFollower is the index of the request counters for follower fetches, which Kafka counts separately from
	// consumer fetches.
	fetchFollower = kmsg.MaxKey + 1
)

// RequestStats counts requests by API. It is safe for concurrent use, and takes
// no lock. The zero value is ready to use.
type RequestStats struct {
	apis percpu.Values[[fetchFollower + 1]atomic.Pointer[apiStats]]
	// plans caches the positions of the error code fields in each API's response type.
	plans [kmsg.MaxKey + 1]atomic.Pointer[errorPlan]
}

// apiStats holds the counters of one API on one CPU. It is allocated at the first request.
type apiStats struct {
	versions                    [maxVersion + 1]atomic.Uint64
	total, local, remote        counts.Durations
	responseQueue, responseSend counts.Durations
	throttle                    counts.Durations
	requestBytes, responseBytes counts.Sizes
	// errors counts the error codes in responses. It is indexed by error code plus 1, because the lowest code is -1.
	errors [maxCode + 2]atomic.Uint64
}

// api returns the counters of an API on the caller's CPU.
func (s *RequestStats) api(i int) *apiStats {
	a := &percpu.Local(&s.apis)[i]
	if a.Load() == nil {
		a.CompareAndSwap(nil, new(apiStats))
	}
	return a.Load()
}

// sum returns the counters of an API on all CPUs together, or nil if the API has received no request.
func (s *RequestStats) sum(i int) (sum *apiStats) {
	for apis := range percpu.All(&s.apis) {
		a := apis[i].Load()
		if a == nil {
			continue
		}
		if sum == nil {
			sum = new(apiStats)
		}
		counts.AddCounts(sum.versions[:], a.versions[:])
		counts.AddCounts(sum.errors[:], a.errors[:])
		sum.total.Add(&a.total)
		sum.local.Add(&a.local)
		sum.remote.Add(&a.remote)
		sum.responseQueue.Add(&a.responseQueue)
		sum.responseSend.Add(&a.responseSend)
		sum.throttle.Add(&a.throttle)
		sum.requestBytes.Add(&a.requestBytes)
		sum.responseBytes.Add(&a.responseBytes)
	}
	return sum
}

// apiIndex returns the index of an API in RequestStats.apis. ok is false for an unknown API key.
func apiIndex(key int16, fromFollower bool) (i int, ok bool) {
	if key < 0 || key > kmsg.MaxKey {
		return 0, false
	}
	if fromFollower && key == int16(kmsg.Fetch) {
		return fetchFollower, true
	}
	return int(key), true
}

// RequestDone counts a request when its response has been sent.
func (s *RequestStats) RequestDone(_ *network.Conn, t network.RequestTimes) {
	i, ok := apiIndex(t.Key, t.FromFollower)
	if !ok {
		return // A request with an unknown API key gets no response, because the server closes the connection.
	}
	a := s.api(i)
	// Clamp the durations of the request's phases so that none is negative. The timestamps can be out of order, because
	// several responses can share one write, and because a response can be ready before its handler returns.
	waited := min(t.Waited, t.Handled.Sub(t.Received))
	a.total.Observe(t.Sent.Sub(t.Received))
	a.local.Observe(t.Handled.Sub(t.Received) - waited)
	a.remote.Observe(waited + max(t.Responded.Sub(t.Handled), 0))
	a.responseQueue.Observe(t.SendStarted.Sub(t.Responded))
	a.responseSend.Observe(t.Sent.Sub(t.SendStarted))
	a.throttle.Observe(t.Throttle)
	a.requestBytes.Observe(t.RequestBytes)
	if t.ResponseBytes > 0 {
		a.responseBytes.Observe(t.ResponseBytes)
	}
	// Increment the request counter last, so that a scrape never sees a request without its histogram samples.
	a.versions[min(max(t.Version, 0), maxVersion)].Add(1)
}

// CountError counts n occurrences of an error code in a response. Code 0 is NONE.
func (s *RequestStats) CountError(key int16, fromFollower bool, code int16, n int) {
	if i, ok := apiIndex(key, fromFollower); ok && n > 0 {
		s.api(i).countError(code, n)
	}
}

func (a *apiStats) countError(code int16, n int) {
	if code < -1 || code > maxCode {
		code = kerr.UnknownServerError.Code
	}
	a.errors[code+1].Add(uint64(n))
}

// CountErrors counts every error code in a response.
func (s *RequestStats) CountErrors(key int16, resp kmsg.Response) {
	i, ok := apiIndex(key, false)
	if !ok {
		return
	}
	plan := s.plans[key].Load()
	// The type is compared because InitProducerId has a separate response type for version 6.
	if plan == nil || plan.response != reflect.TypeOf(resp) {
		plan = planOf(resp)
		s.plans[key].Store(plan)
	}
	plan.count(resp, s.api(i))
}

func requestName(i int) string {
	switch i {
	case int(kmsg.Fetch):
		return "FetchConsumer"
	case fetchFollower:
		return "FetchFollower"
	}
	return protocol.KeyName(int16(i))
}

// write writes the counters of each API that has received at least one request.
func (s *RequestStats) write(e *exposition) {
	var names []string
	var apis []*apiStats
	for i := range fetchFollower + 1 {
		if a := s.sum(i); a != nil {
			names = append(names, requestName(i))
			apis = append(apis, a)
		}
	}
	e.begin(requests)
	for i, a := range apis {
		for version := range a.versions {
			if n := a.versions[version].Load(); n > 0 {
				e.sample(float64(n), names[i], strconv.Itoa(version))
			}
		}
	}
	e.begin(errorsOfRequests)
	for i, a := range apis {
		for j := range a.errors {
			if n := a.errors[j].Load(); n > 0 || j == 1 {
				e.sample(float64(n), names[i], protocol.ErrorName(int16(j-1)))
			}
		}
	}
	for _, times := range []struct {
		id id
		of func(a *apiStats) *counts.Durations
	}{
		{totalTime, func(a *apiStats) *counts.Durations { return &a.total }},
		{localTime, func(a *apiStats) *counts.Durations { return &a.local }},
		{remoteTime, func(a *apiStats) *counts.Durations { return &a.remote }},
		{responseQueueTime, func(a *apiStats) *counts.Durations { return &a.responseQueue }},
		{responseSendTime, func(a *apiStats) *counts.Durations { return &a.responseSend }},
		{throttleTime, func(a *apiStats) *counts.Durations { return &a.throttle }},
	} {
		e.begin(times.id)
		for i, a := range apis {
			snapshot := times.of(a).Snapshot()
			e.histogram(&snapshot, names[i])
		}
	}
	for _, sizes := range []struct {
		id id
		of func(a *apiStats) *counts.Sizes
	}{
		{requestBytes, func(a *apiStats) *counts.Sizes { return &a.requestBytes }},
		{responseBytes, func(a *apiStats) *counts.Sizes { return &a.responseBytes }},
	} {
		e.begin(sizes.id)
		for i, a := range apis {
			snapshot := sizes.of(a).Snapshot()
			e.histogram(&snapshot, names[i])
		}
	}
}

// seconds converts a duration to seconds, the base time unit of Prometheus.
func seconds(d time.Duration) float64 { return d.Seconds() }
