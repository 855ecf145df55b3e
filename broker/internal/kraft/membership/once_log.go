package membership

import "time"

// maxConditions is the number of conditions that an onceLog remembers.
const maxConditions = 100

// onceLog selects the conditions of a retry loop that are worth a log line. It maps each condition to the time at which
// it was first seen, or to the zero time once it has been logged.
type onceLog map[string]time.Time

// isDue notes that a condition holds at the time now. It returns true once per condition, when the condition is seen
// again after the duration quiet.
func (l onceLog) isDue(condition string, quiet time.Duration, now time.Time) bool {
	first, seen := l[condition]
	switch {
	case !seen:
		if len(l) >= maxConditions {
			clear(l)
		}
		l[condition] = now
		return false
	case first.IsZero() || now.Sub(first) < quiet:
		return false
	}
	l[condition] = time.Time{}
	return true
}
