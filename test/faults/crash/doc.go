// Package crash crashes a broker at random moments under load and compares the surviving data with the acknowledgements
// that clients received. Run it with "make crash ROUNDS=50". The package contains only tests.
//
// Two kinds of crashes share the same load and checks:
//
//   - A process is killed with SIGKILL. Its writes survive in the page cache, and idempotent producers that outlive the
//     process retry their unacknowledged records.
//   - A power failure is simulated on an in-memory file system, under an in-process broker that runs with
//     flush.messages=1. Unsynced data is randomly lost, kept or torn.
//
// A seed, which the tests print, selects the moment of each crash relative to the broker's activity. Crashes interrupt
// produce requests, segment rolls, group rebalances, offset commits, topic creations and deletions, clean shutdowns,
// and the recovery from the previous crash.
//
// After each crash, no acknowledged record may be lost, altered, duplicated or at a different offset. Offsets must be
// contiguous, and committed offsets and topics must match their acknowledgements. At the end, Apache Kafka's dump tool,
// if it is installed, must read every file without errors.
package crash
