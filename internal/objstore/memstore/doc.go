// Package memstore is an in-memory object store with injectable faults, for tests and simulations. It waits only for
// timers and contexts, so it works in a testing/synctest bubble.
package memstore
