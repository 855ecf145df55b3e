package main

import "testing"

func TestPerfTestSummariesAreParsed(t *testing.T) {
	const producer = "1000 records sent, 500.000000 records/sec (0.49 MB/sec), 9.10 ms avg latency, 80.00 ms max " +
		"latency, 4 ms 50th, 30 ms 95th, 70 ms 99th, 79 ms 99.9th.\n" +
		"500 steady state records sent, 750.500000 records/sec (0.73 MB/sec), 3.20 ms avg latency, 20.00 ms max " +
		"latency, 3 ms 50th, 6 ms 95th, 11 ms 99th, 19 ms 99.9th.\n"
	if rate, p99, err := parseSummary(producerSummary, producer); rate != 750.5 || p99 != 11 || err != nil {
		t.Errorf("producer: got %v, %v, %v", rate, p99, err)
	}
	const consumer = "start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, " +
		"rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec\n" +
		"2026-01-01 00:00:00:000, 2026-01-01 00:00:05:000, 0.9766, 0.1953, 1000, 200.0000, 3000, 2000, 0.4883, " +
		"500.0000\n"
	if records, rate, err := parseSummary(consumerSummary, consumer); records != 1000 || rate != 500 || err != nil {
		t.Errorf("consumer: got %v, %v, %v", records, rate, err)
	}
	if _, _, err := parseSummary(producerSummary, "an exception"); err == nil {
		t.Error("output without a summary was accepted")
	}
}
