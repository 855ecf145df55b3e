package common

// Quota distributes items among members so that their counts differ by at most one.
type Quota struct{ each, spare int }

// NewQuota returns a Quota for the given numbers of items and members. members must be positive.
func NewQuota(items, members int) Quota { return Quota{items / members, items % members} }

// Allows reports whether a member that has the given number of items may receive another.
func (q *Quota) Allows(has int) bool { return has < q.each || has == q.each && q.spare > 0 }

// RecordAssigned records that a member with the given number of items receives another.
func (q *Quota) RecordAssigned(has int) {
	if has >= q.each {
		q.spare--
	}
}
