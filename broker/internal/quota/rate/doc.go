// Package rate measures how fast something is used, and says how long whoever uses too much
// has to wait.
//
// A Rate is a pure state machine without lock or clock. It counts in Windows, of which the
// oldest is forgotten when a new one begins. The bound is not part of it: it may change at any
// time, and holds for what was counted before.
//
// What always holds:
//   - a rate is that of all windows, also of those before the first use: who has been silent
//     may use at once what the bound allows in that time;
//   - what was used counts no longer than all windows last, however much it was;
//   - nothing is allocated but by NewRate.
//
// A Bucket is the quota for what comes seldom and in heaps. Bounds say which quota a client has, and
// with whom it is counted together. How it is made to wait is the caller's business.
//
// In Apache Kafka: Rate, SampledStat, TokenBucket, DefaultQuotaCallback, QuotaUtils.throttleTime. KIPs: 13, 55, 73, 599.
package rate
