// Package rate measures usage rates and computes throttle times.
//
// A Rate is a pure state machine without a lock or a clock. It records usage in a ring of windows, and discards the
// oldest window when a new one begins. The quota is not part of a Rate. It may change at any time, and applies to the
// usage recorded earlier.
//
// Invariants:
//
//   - A rate is averaged over all windows, including those before the first use. An idle client may therefore use the
//     quota for that whole period in one burst.
//   - Recorded usage expires after the duration of all windows, regardless of its amount.
//   - Only NewRate and NewSimpleRate allocate.
//
// A Bucket is a token bucket for infrequent, bursty usage. Bounds determines which quota applies to a client, and which
// clients share it. The caller enforces the throttle time.
//
// In Apache Kafka: Rate, SampledStat, TokenBucket, DefaultQuotaCallback, QuotaUtils.throttleTime. KIPs: 13, 55, 73,
// 599.
package rate
