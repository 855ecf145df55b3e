package mirror

import (
	"hash/crc32"
	"sync"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

const (
	// maxLanes limits the connections to one broker of the source, and maxConnections those to all of them together. If
	// the source has more brokers than that, each of them gets one connection.
	maxLanes, maxConnections = 16, 64
	// laneWindow is the number of bytes that one connection carries in a round trip if the source has the default
	// socket.send.buffer.bytes, which Linux doubles.
	laneWindow = 200 << 10
	// targetRate is the rate in bytes per second that the lanes to one broker of the source should reach together.
	targetRate = 50e6
	// After a reduction, the number of lanes does not grow for a time between minHold and maxHold.
	minHold, maxHold = 30 * time.Second, 30 * time.Minute
)

// lanes decides over how many connections a link fetches from each broker of the source. Each connection is a lane,
// which has its own worker and its own share of the partitions.
//
// The source's send buffer limits one connection to about 4 MB/s if the round trip takes 50 ms, and the standby cannot
// change that. So a link starts with as many lanes as it needs to reach targetRate at its round-trip time.
//
// There can be too many lanes for two reasons:
//
//   - The bandwidth of the network is the limit. More lanes then make each response slower, and the lag is unknown
//     once a response takes longer than silenceLimit. The link therefore halves its lanes if responses are slow.
//   - The source limits its connections, and closes new ones. The link then returns to a single lane, which leaves room
//     for lookups and commands.
//
// The link doubles its lanes again if it has a backlog and the responses are fast.
//
// Each change is costly. A partition that moves to another lane loses its pending response, and pauses for several
// round trips. So whenever a doubling proves wrong, the link waits twice as long before it tries the next one.
type lanes struct {
	mu sync.Mutex
	// count is a power of two between 1 and limit. Both are 0 before start.
	count, limit int
	changedAt    time.Time
	// hold is the time after changedAt in which count must not grow, if the last change was a reduction.
	hold time.Duration
	// hasGrown is true if the last change was a doubling.
	hasGrown bool
}

// start sets the number of lanes, unless it is already set. throttle is in bytes per second, and 0 means none.
func (l *lanes) start(roundTrip time.Duration, brokers int, throttle int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.limit > 0 {
		return
	}
	rate := targetRate
	if throttle > 0 {
		// A connection is idle between two fetches, so the lanes need more capacity than the throttle.
		rate = min(rate, 2*float64(throttle))
	}
	needed, allowed := rate*roundTrip.Seconds()/laneWindow, min(maxLanes, maxConnections/max(brokers, 1))
	for l.limit = 1; float64(l.limit) < needed && 2*l.limit <= allowed; {
		l.limit *= 2
	}
	l.count = l.limit
}

// of returns the lane of a partition. Consecutive partitions of a topic have different lanes.
func (l *lanes) of(tp kafka.TopicPartition) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return int((crc32.ChecksumIEEE([]byte(tp.Topic)) + uint32(tp.Partition)) % uint32(max(l.count, 1)))
}

// halve halves the lanes because of a slow response, and reports whether their number has changed. It ignores a request
// that was sent before the previous change had taken effect.
func (l *lanes) halve(sent time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return sent.Sub(l.changedAt) >= silenceLimit && l.reduceLocked(l.count/2)
}

// collapse returns to one lane, and reports whether there were more.
func (l *lanes) collapse() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reduceLocked(1)
}

func (l *lanes) reduceLocked(count int) bool {
	if l.count <= 1 {
		return false
	}
	switch {
	case time.Since(l.changedAt) > 2*maxHold:
		l.hold = minHold
	case l.hasGrown:
		l.hold = min(2*l.hold, maxHold)
	}
	l.count = count
	l.changedAt = time.Now()
	l.hasGrown = false
	return true
}

// double doubles the lanes because a large response was fast, and reports whether their number has changed. Like halve,
// it ignores a request that was sent too soon after the previous change.
func (l *lanes) double(sent time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	wait := l.hold
	if l.hasGrown {
		wait = silenceLimit
	}
	if l.count == l.limit || sent.Sub(l.changedAt) < wait {
		return false
	}
	l.count *= 2
	l.changedAt = time.Now()
	l.hasGrown = true
	return true
}
