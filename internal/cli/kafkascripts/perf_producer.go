package kafkascripts

import (
	"cmp"
	"context"
	"errors"
	"math"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// producerPerfTestScript corresponds to ProducerPerformance. It uses an ordinary client and not package loadgen,
// because its purpose is to show the effect of producer settings such as linger.ms and compression.type.
func producerPerfTestScript() script {
	properties := commandPropertyFlag("producer-props")
	properties.variadic = true
	return script{
		name:       "kafka-producer-perf-test",
		summary:    "Measure the throughput and the latency of a producer.",
		equivalent: "moldau bench produce",
		classes:    []string{"ProducerPerformance"},
		syntax:     argparse,
		flags: []flag{
			bootstrapServerFlag(),
			commandConfigFlag("producer.config"),
			properties,
			{name: "topic", arg: "topic", required: true, help: "The topic to write to."},
			{name: "num-records", arg: "count", bits: 64, required: true, help: "The number of records to write."},
			{name: "throughput", arg: "rate", required: true, help: "The limit in records per second, or -1 for none."},
			{name: "record-size", arg: "bytes", bits: 32, help: "Write values of this many random letters."},
			{name: "payload-file", arg: "file", help: "Write values that are chosen at random from this file."},
			{name: "payload-delimiter", arg: "regex", fallback: `\n`, help: "What separates the values in the file."},
			{name: "payload-monotonic", help: "Write the values 0, 1, 2 and so on."},
			{name: "key-distribution", arg: "kind", fallback: "none", help: "The keys: none, range or random."},
			{name: "record-key-range", arg: "count", bits: 32, help: "The number of different keys."},
			{name: "random-seed", arg: "seed", bits: 64, fallback: "0", help: "The seed for random keys and values."},
			{name: "transactional-id", arg: "id", help: "Write in transactions with this ID."},
			{
				name: "transaction-duration-ms", arg: "ms", bits: 64, fallback: "3000",
				help: "Write in transactions, and commit after this long.",
			},
			{name: "warmup-records", arg: "count", bits: 64, help: "Also print results without these first records."},
			{name: "reporting-interval", arg: "ms", bits: 64, fallback: "5000", help: "How often to print progress."},
			{name: "print-metrics", help: "Print metrics of the client at the end."},
		},
		run: runProducerPerfTest,
	}
}

// maxBufferedRecords bounds the memory for very small records, of which buffer.memory alone would admit millions.
const maxBufferedRecords = 1 << 19

// producerPerfTest is one run of kafka-producer-perf-test.
type producerPerfTest struct {
	*consoleProducer
	records *recordGenerator
	// rate is the limit in records per second. It is negative if there is none.
	rate float64
	// transactionDuration is 0 if the test uses no transactions.
	transactionDuration time.Duration
	metrics             clientMetrics

	// mu guards the fields below, and standard output while records are in flight.
	mu sync.Mutex
	// steady covers the records after the warm-up. It is nil before them.
	total, steady *producerStats
	failed        int64
	lastFailure   string
	isOver        bool
}

func runProducerPerfTest(ctx context.Context, in *invocation) error {
	defer runtime.KeepAlive(cmdline.NewBallast(perfBallast))
	t := new(producerPerfTest)
	if err := t.configure(in); err != nil {
		return err
	}
	if err := t.awaitTopic(ctx); err != nil {
		return err
	}
	if t.transactionDuration > 0 {
		// Like initTransactions, this is not part of the measurement.
		initCtx, cancel := context.WithTimeout(ctx, t.maxBlock)
		defer cancel()
		if _, _, err := t.client.ProducerID(initCtx); err != nil {
			return err
		}
	}
	if warmup := in.int64("warmup-records"); warmup > 0 {
		in.printf("Warmup first %d records. Steady state results will print after the complete test summary.\n", warmup)
	}
	err := t.produce(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isOver = true
	if err != nil {
		return err
	}
	end := time.Now()
	in.println(t.total.summary(end))
	if t.steady != nil {
		in.println(t.steady.summary(end))
	}
	if in.has("print-metrics") {
		t.metrics.printProducer(in, t.client, t.total.all.records, t.failed)
	}
	if t.failed > 0 {
		in.warnf("ERROR %d of %d records failed. The results do not include them.", t.failed, in.int64("num-records"))
	}
	return nil
}

func (t *producerPerfTest) configure(in *invocation) (err error) {
	if err := checkPositive(in, "num-records", "record-size", "transaction-duration-ms", "reporting-interval",
		"record-key-range"); err != nil {
		return err
	}
	if in.int64("warmup-records") >= in.int64("num-records") {
		return usagef("The value for --warmup-records must be strictly fewer than the number of records in the test, " +
			"--num-records.")
	}
	if t.rate, err = strconv.ParseFloat(in.value("throughput"), 64); err != nil || t.rate == 0 || math.IsNaN(t.rate) {
		return usagef("argument --throughput: '%s' is neither a positive number nor -1", in.value("throughput"))
	}
	if t.records, err = newRecordGenerator(in); err != nil {
		return err
	}
	props, err := readConsoleProperties(in, map[string]string{"client.id": "perf-producer-client"},
		map[string]string{"transactional-id": "transactional.id"})
	if err != nil {
		return err
	}
	if strings.Trim(props.values["bootstrap.servers"], ", ") == "" {
		if err := in.require("bootstrap-server"); err != nil {
			return err
		}
	}
	id := props.take("transactional.id", "")
	if id != "" || in.has("transaction-duration-ms") {
		id = cmp.Or(id, "performance-producer-"+kafka.NewUUID().String())
		t.transactionDuration = millisFlag(in, "transaction-duration-ms")
	}
	t.consoleProducer = newProducer(in, props, id)
	t.takeOptions(props)
	if props.err != nil {
		return props.err
	}
	return in.configureWith("bootstrap-server", props.values, t.opts...)
}

// takeOptions adds the client options that matter only for performance.
func (t *producerPerfTest) takeOptions(props *consoleProperties) {
	// franz-go has one size limit for both records and batches, so the limit must also admit the largest record.
	const batchOverhead, smallestLimit = 128, 512
	batchLimit := min(max(t.batchSize, t.records.maxSize()+batchOverhead, smallestLimit), t.maxRequestSize)
	t.opts = append(t.opts,
		kgo.ProducerBatchMaxBytes(int32(batchLimit)),
		kgo.RecordPartitioner(kgo.UniformBytesPartitioner(batchLimit, true, true, nil)),
		kgo.MaxBufferedBytes(int(props.takeSize("buffer.memory", 32<<20))),
		kgo.MaxBufferedRecords(maxBufferedRecords),
		kgo.TransactionTimeout(props.takeMillis("transaction.timeout.ms", time.Minute)),
	)
	if !t.isIdempotent { // An idempotent client always allows five requests.
		limit := props.takeInt("max.in.flight.requests.per.connection", 5)
		t.opts = append(t.opts, kgo.MaxProduceRequestsInflightPerBroker(int(limit)))
	}
	if t.in.has("print-metrics") {
		t.opts = append(t.opts, kgo.WithHooks(&t.metrics))
	}
}

// checkPositive returns an error if the command line has one of the integer flags with a value below 1.
func checkPositive(in *invocation, names ...string) error {
	for _, name := range names {
		if in.has(name) && in.int64(name) <= 0 {
			return usagef("--%s should be greater than zero.", name)
		}
	}
	return nil
}

// millisFlag returns the value of a flag in milliseconds. It avoids an overflow for values such as Long.MAX_VALUE.
func millisFlag(in *invocation, name string) time.Duration {
	return time.Duration(min(in.int64(name), config.Forever.Milliseconds())) * time.Millisecond
}

// produce sends all records and waits for their results.
func (t *producerPerfTest) produce(ctx context.Context) error {
	count, warmup := t.in.int64("num-records"), t.in.int64("warmup-records")
	interval := millisFlag(t.in, "reporting-interval")
	start := time.Now()
	t.total = newProducerStats(start, interval, "")
	var transactionStart time.Time // It is zero between transactions.
	for i := range count {
		if err := t.throttle(ctx, start, i); err != nil {
			return err
		}
		record := t.records.next(i)
		record.Topic = t.topic
		now := time.Now()
		if t.transactionDuration > 0 && transactionStart.IsZero() {
			if err := t.client.BeginTransaction(); err != nil {
				return err
			}
			transactionStart = now
		}
		if warmup > 0 && i == warmup {
			t.mu.Lock()
			t.steady = newProducerStats(now, interval, " steady state")
			t.mu.Unlock()
		}
		steady := t.steady // Only this goroutine sets the field.
		t.producer.Produce(ctx, record, func(r *kgo.Record, err error) { t.count(r, err, now, steady) })
		if t.transactionDuration > 0 && (now.Sub(transactionStart) >= t.transactionDuration || i == count-1) {
			if err := t.commit(ctx); err != nil {
				return err
			}
			transactionStart = time.Time{}
		}
	}
	return cmp.Or(t.producer.Flush(ctx), ctx.Err())
}

// throttle waits until the record with the given index is due.
func (t *producerPerfTest) throttle(ctx context.Context, start time.Time, index int64) error {
	if t.rate > 0 {
		due := min(float64(index)/t.rate, config.Forever.Seconds())
		// Shorter pauses would cost more than the records between them.
		if early := time.Duration(due*float64(time.Second)) - time.Since(start); early >= time.Millisecond {
			return pause.For(ctx, early)
		}
	}
	return ctx.Err()
}

// commit commits the transaction. If one of its records has failed, commit aborts it and returns an error.
func (t *producerPerfTest) commit(ctx context.Context) error {
	if err := t.producer.Flush(ctx); err != nil {
		return err
	}
	if t.failed > 0 { // No callback runs after the flush.
		return errors.Join(failf("The transaction is aborted, because %d of its records failed.", t.failed),
			t.client.EndTransaction(ctx, kgo.TryAbort))
	}
	return client.CommitTransaction(ctx, t.client)
}

// count records the result of a record that was handed to the client at the time sent. steady is nil for a record of
// the warm-up.
func (t *producerPerfTest) count(r *kgo.Record, err error, sent time.Time, steady *producerStats) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.isOver, errors.Is(err, context.Canceled):
		return
	case err != nil:
		t.failed++
		if text := javaString(err); text != t.lastFailure {
			t.lastFailure = text
			t.in.warnf("%s", text)
		}
		return
	}
	progress := t.total.add(now.Sub(sent), len(r.Value), now)
	if t.steady != nil {
		progress = "" // After the warm-up, the progress lines cover only the steady state.
	}
	if steady != nil {
		isFirst := steady.all.records == steady.window.records
		progress = steady.add(now.Sub(sent), len(r.Value), now)
		if progress != "" && isFirst {
			t.in.println("In steady state.")
		}
	}
	if progress != "" {
		t.in.println(progress)
	}
}
