package replica

import "sync"

// A periodicCheck visits replicas at intervals. It skips those that have not changed since it last found them in order,
// so that an idle replica costs no CPU time.
type periodicCheck int

const (
	// isrCheck looks for lagging followers (Replica.checkISR).
	isrCheck periodicCheck = iota
	// transactionCheck looks for open transactions (Manager.OpenTransactions).
	transactionCheck
	// progressCheck looks for followers that keep records from being committed (Manager.SampleFollowers).
	progressCheck

	numChecks
	allChecks = 1<<numChecks - 1
)

// checkLists holds the replicas that the next run of each periodicCheck must visit.
type checkLists struct {
	mu  sync.Mutex // mu guards due. No other lock is acquired while it is held.
	due [numChecks][]*Replica
}

// scheduleChecks includes the replica in the next run of all checks. Call it after a change of the log or of the
// replication state. While a replica is busy, the call only reads a flag.
func (r *Replica) scheduleChecks() {
	if r.scheduled.Load() != allChecks {
		for check := range numChecks {
			r.schedule(check)
		}
	}
}

// schedule includes the replica in the next run of one check.
func (r *Replica) schedule(check periodicCheck) {
	if bit := uint32(1) << check; r.scheduled.Or(bit)&bit == 0 {
		lists := &r.manager.checks
		lists.mu.Lock()
		defer lists.mu.Unlock()
		lists.due[check] = append(lists.due[check], r)
	}
}

// runCheck calls visit for each replica that is scheduled for the check. If visit returns true, the replica stays
// scheduled for the next run.
func (m *Manager) runCheck(check periodicCheck, visit func(*Replica) (again bool)) {
	m.checks.mu.Lock()
	due := m.checks.due[check]
	m.checks.due[check] = nil
	m.checks.mu.Unlock()
	for _, r := range due {
		// Clear the flag before the visit, so that a concurrent change is seen either now or by the next run.
		r.scheduled.And(^(uint32(1) << check))
		if visit(r) {
			r.schedule(check)
		}
	}
}
