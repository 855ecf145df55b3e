package task

import "slices"

// stageSlidingWindows stages the changes of a record with the algorithm of KIP-450, in the order of Kafka Streams.
//
// A record at time t defines two windows. Its left window ends at t. Its right window starts at t+1, and exists only if
// it contains a record. The records themselves are not stored. A new window starts with the aggregate of a neighbor
// that has the same records, and the timestamp of a stored window is the time of its latest record.
//
// The right window of a record closes size+1 milliseconds after its left window. The left window is kept for that long,
// because it is the only evidence of the record.
//
// Differs from Kafka: package streams keeps a closed sliding window for as long as an out-of-order record can need it
// to create an open window. The default retention of Kafka Streams is up to two milliseconds shorter, so Kafka Streams
// can miss a window for a record at the very end of the grace period.
func (a *windowAggregator) stageSlidingWindows(r Record) error {
	t := r.Timestamp
	a.isLate = a.isClosed(slot{time: t})
	if a.isLate {
		return nil
	}
	s := slidingUpdate{aggregator: a, record: r, windows: a.store.scan(a.key, t-2*a.size, t+1)}
	if t < a.size {
		s.stageEarly()
	} else {
		s.stageRegular()
	}
	return s.err
}

// slidingUpdate stages the changes for one record. After an error, its methods do nothing.
type slidingUpdate struct {
	aggregator *windowAggregator
	record     Record
	// windows holds the stored windows around the record in ascending order, as they were before the record.
	windows []windowEntry
	err     error
}

func (s *slidingUpdate) stageRegular() {
	t := s.record.Timestamp
	leftStart := t - s.aggregator.size
	// latest is the last window that contains t, and earlier is the last window that ends before t.
	var latest, earlier windowEntry
	for _, w := range slices.Backward(s.windows) {
		if w.time > t {
			continue
		}
		if w.time < leftStart {
			earlier = w
			break
		}
		s.addTo(w)
		if w.time == leftStart && w.timestamp() >= t {
			return // Another record with this timestamp has created all windows.
		}
		if w.time > leftStart && latest.data == nil {
			latest = w
		}
	}
	previous := s.find(leftStart)
	if earlier.data != nil {
		previous = earlier
	}
	if previous.data != nil && previous.timestamp()+1 >= leftStart {
		s.create(previous.timestamp()+1, nil)
	}
	if s.find(leftStart).data == nil {
		if earlier.data != nil && earlier.timestamp() < leftStart {
			earlier.data = nil
		}
		s.create(leftStart, earlier.data)
	}
	s.createRight(latest)
}

// stageEarly handles a record whose left window would start before 1970. All such records share the window at 0.
func (s *slidingUpdate) stageEarly() {
	t := s.record.Timestamp
	shared := s.find(0)
	latest := shared
	for _, w := range s.windows {
		if w.time > 0 && w.time <= t {
			s.addTo(w)
			latest = w
		}
	}
	s.createRight(latest)
	if shared.data != nil && shared.timestamp() < t {
		s.create(shared.timestamp()+1, nil)
	}
	s.addTo(shared)
}

// find returns the window with the given start. Its data is nil if it is not stored.
func (s *slidingUpdate) find(start int64) windowEntry {
	if i := slices.IndexFunc(s.windows, func(w windowEntry) bool { return w.time == start }); i >= 0 {
		return s.windows[i]
	}
	return windowEntry{slot: slot{time: start}}
}

func (s *slidingUpdate) addTo(w windowEntry) {
	if s.err == nil {
		s.err = s.aggregator.stageAdd(s.record, w, w.data != nil)
	}
}

// create stages a window that holds the record in addition to the aggregate in data, unless the window is stored.
func (s *slidingUpdate) create(start int64, data []byte) {
	if s.err == nil && s.find(start).data == nil {
		s.err = s.aggregator.stageAdd(s.record, windowEntry{slot{time: start}, data}, false)
	}
}

// createRight stages the record's right window as a copy of latest, if that has later records.
func (s *slidingUpdate) createRight(latest windowEntry) {
	right := s.find(s.record.Timestamp + 1)
	if s.err != nil || right.data != nil || latest.data == nil || latest.timestamp() < right.time {
		return
	}
	var value stamped
	value, s.err = s.aggregator.store.decodeStamped(latest.data)
	if s.err == nil {
		s.err = s.aggregator.stage(right.slot, value, false)
	}
}
