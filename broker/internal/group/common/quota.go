package common

// Quota deals things out to members so that none has two more than another.
type Quota struct{ each, spare int }

// NewQuota is for so many things, and at least one member.
func NewQuota(things, members int) Quota { return Quota{things / members, things % members} }

// Allows reports whether a member that has so many may have one more.
func (q *Quota) Allows(has int) bool { return has < q.each || has == q.each && q.spare > 0 }

// Give notes that a member that has so many gets one more.
func (q *Quota) Give(has int) {
	if has >= q.each {
		q.spare--
	}
}
