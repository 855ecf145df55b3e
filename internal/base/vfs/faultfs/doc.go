// Package faultfs wraps a file system to inject errors and delays and to observe its operations.
//
// An [FS] counts every operation, passes it to the hook, and compares it with the injected faults in the order in which
// they were added. The first fault that matches and triggers is applied. [FS.FailNth] supports tests that fail the n-th
// operation for n = 1, 2, 3 and so on, until a run completes without hitting the fault.
//
// A failed operation does not reach the underlying file system, with two exceptions: Close always closes the file, and
// a Torn fault writes the first half of the data. A failed Sync syncs nothing, and a later Sync succeeds if the fault
// has expired. Real disks lose data this way, so callers must not trust a Sync that follows a failed one.
//
// An FS is deterministic and safe for concurrent use.
package faultfs
