// Package histogram provides histograms that are cheap enough to update on every request. An observation costs two
// atomic additions, and neither locks nor allocates. A histogram that every request updates needs one copy per CPU.
//
// The bucket bounds are fixed, so histograms of different nodes can be aggregated. Package metrics names and exports
// the histograms.
//
// Apache Kafka uses com.yammer.metrics.core.Histogram and Timer for this purpose.
package histogram
