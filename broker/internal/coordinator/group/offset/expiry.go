package offset

import "time"

// Expiry is the expiration policy for a group's offsets. With the zero value, offsets never expire.
type Expiry struct {
	// Applies is false if none of the group's offsets may expire.
	Applies bool
	// Since, if not zero, is when the group became empty, and the retention period starts then. Otherwise the period
	// starts at each offset's commit time.
	Since time.Time
	// InUse reports whether the group subscribes to a topic, in which case its offsets are kept. Nil means no
	// subscriptions.
	InUse func(topic string) bool
}

// Expired returns the group's offsets that have expired at now. all reports whether the group has no other offsets.
// Offsets with a pending transactional commit do not expire.
func (s *Store) Expired(group string, e Expiry, now time.Time, retention time.Duration) (keys []Key, all bool) {
	if len(s.committed[group]) == 0 {
		return nil, !s.HasPending(group)
	}
	if !e.Applies {
		return nil, false
	}
	all = !s.HasPending(group)
	for _, topic := range s.Topics(group) {
		if e.InUse != nil && e.InUse(topic) {
			all = false
			continue
		}
		for _, partition := range s.Partitions(group, topic) {
			k := Key{group, topic, partition}
			if s.isExpired(k, e, now, retention) && !s.IsPending(k) {
				keys = append(keys, k)
			} else {
				all = false
			}
		}
	}
	return keys, all
}

func (s *Store) isExpired(k Key, e Expiry, now time.Time, retention time.Duration) bool {
	v, _ := s.Get(k)
	if v.ExpireTimestamp != NoExpiry {
		return now.UnixMilli() >= v.ExpireTimestamp
	}
	since := v.CommitTimestamp
	if v.IsMirrored { // The group is active in another cluster, however long it has been empty here.
		since = max(since, e.Since.UnixMilli())
	} else if !e.Since.IsZero() {
		since = e.Since.UnixMilli()
	}
	return now.UnixMilli()-since >= retention.Milliseconds()
}
