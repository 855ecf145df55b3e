package common

// Quota distributes partitions or tasks among members so that the members' counts differ by at most one.
type Quota struct{ each, spare int }

// NewQuota returns a Quota that divides items (partitions or tasks) evenly among members. members must be positive.
func NewQuota(items, members int) Quota { return Quota{items / members, items % members} }

// Allows reports whether a member that already has the given number of partitions or tasks may be assigned one more.
func (q *Quota) Allows(has int) bool {
	mayTakeSpare := has == q.each && q.spare > 0
	return has < q.each || mayTakeSpare
}

// RecordAssigned updates the quota when one more partition or task is assigned to a member that already has the given
// number.
func (q *Quota) RecordAssigned(has int) {
	if has >= q.each {
		q.spare--
	}
}
