package admission

import "time"

// backlogPeriod is the time within which a backlog must shrink.
const backlogPeriod = 30 * time.Second

// Backlog decides when a job that must keep up with producers is urgent. No fixed share is enough for such a job,
// because its cost grows with their traffic. The zero value is ready to use. It is not safe for concurrent use.
//
// A job becomes urgent if its backlog has not shrunk for backlogPeriod. It stays urgent until the backlog is half of
// what it was before that period. The job therefore catches up whenever it can do so without pauses.
type Backlog struct {
	// size is the backlog at the time since, which is zero if the job has caught up.
	size     int64
	since    time.Time
	isUrgent bool
}

// Update records the work that is left, in any unit, and reports whether the job is urgent. The caller must also
// report a size of 0.
func (b *Backlog) Update(size int64) (isUrgent bool) {
	switch {
	case size <= 0:
		*b = Backlog{}
	case b.since.IsZero(), b.isUrgent && size <= b.size/2:
		*b = Backlog{size: size, since: time.Now()}
	case b.isUrgent, time.Since(b.since) < backlogPeriod:
	case size < b.size:
		*b = Backlog{size: size, since: time.Now()}
	default:
		b.isUrgent = true
	}
	return b.isUrgent
}
