package integration

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/moldautest"
)

// queueTest has the share group workers, which consumes jobs and has the dead-letter topic dlq.jobs. The tests write
// the dead letters themselves.
type queueTest struct {
	*testing.T
	broker *moldautest.Broker
	kafka  *kgo.Client
	admin  *admin.Client
}

func withQueue(t *testing.T, test func(q *queueTest), groupSettings ...string) {
	bubble.Test(t, func(t *testing.T) {
		b := moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithTopic("jobs", 1),
			moldautest.WithTopic("dlq.jobs", 1, "errors.deadletterqueue.group.enable=true"))
		q := &queueTest{T: t, broker: b, kafka: b.Client()}
		q.admin = admin.New(q.kafka, admin.Options{NewClient: func(opts ...kgo.Opt) (*kgo.Client, error) {
			return kgo.NewClient(append(opts,
				kgo.SeedBrokers(b.Addr()), kgo.Dialer(b.DialContext), kgo.ClientID("redrive"))...)
		}})
		group, _ := admin.ParseConfigResource("group", "workers")
		changes, _ := admin.ParseConfigChanges(append(groupSettings, "errors.deadletterqueue.topic.name=dlq.jobs"))
		_, err := q.admin.AlterConfigs(t.Context(), admin.AlterConfigsRequest{Resource: group, Changes: changes})
		must.OK(t, err)
		q.subscribe()
		test(q)
	})
}

func (q *queueTest) subscribe() {
	topics, _ := admin.ParseTopicPartitions([]string{"jobs"})
	plan, err := q.admin.PlanResetOffsets(q.Context(),
		admin.ResetOffsetsRequest{Group: "workers", Type: "share", Topics: topics, Target: admin.ToEarliest{}})
	must.OK(q.T, err)
	must.OK(q.T, q.admin.ResetOffsets(q.Context(), plan))
}

// newRecord takes headers of the form name=value. An empty value stands for null.
func newRecord(topic, value string, headers ...string) *kgo.Record {
	r := &kgo.Record{Topic: topic}
	if value != "" {
		r.Value = []byte(value)
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, "=")
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	return r
}

// newLetter returns a dead letter for jobs-0. The given headers take precedence.
func newLetter(offset int, value string, headers ...string) *kgo.Record {
	return newRecord("dlq.jobs", value, append(headers, "__dlq.errors.topic=jobs", "__dlq.errors.partition=0",
		fmt.Sprint("__dlq.errors.offset=", offset), "__dlq.errors.group=workers")...)
}

func (q *queueTest) produce(records ...*kgo.Record) {
	must.OK(q.T, q.broker.Client().ProduceSync(q.Context(), records...).FirstErr())
}

func (q *queueTest) addFailedJobs(n int) {
	var records []*kgo.Record
	for i := range n {
		records = append(records, newRecord("jobs", fmt.Sprint(i)), newLetter(i, fmt.Sprint(i)))
	}
	q.produce(records...)
}

// deleteRecords deletes the records before an offset, or all with -1.
func (q *queueTest) deleteRecords(topic string, end int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, end, -1)
	deleted, err := kadm.NewClient(q.kafka).DeleteRecords(q.Context(), offsets)
	must.OK(q.T, cmp.Or(err, deleted.Error()))
}

func (q *queueTest) read(topic string, options fetch.Options) (records []*kgo.Record) {
	t, err := fetch.Lookup(q.Context(), q.kafka, topic, options)
	must.OK(q.T, err)
	ranges, err := t.Ranges(q.Context())
	must.OK(q.T, err)
	must.OK(q.T, t.Read(q.Context(), ranges, func(r *kgo.Record) error {
		records = append(records, r)
		return nil
	}))
	return records
}

var (
	allLetters    = admin.RedriveRequest{DeadLetterSelection: admin.DeadLetterSelection{Group: "workers"}}
	forcedLetters = admin.RedriveRequest{DeadLetterSelection: allLetters.DeadLetterSelection, Force: true}
)

// wantRedrive checks the numbers of redriven, skipped and refused letters, and parts of the error. It returns the
// text of the error.
func (q *queueTest) wantRedrive(req admin.RedriveRequest, counts string, problems ...string) (message string) {
	q.Helper()
	result, err := q.admin.Redrive(q.Context(), req)
	if fmt.Sprint(result) != "&{"+counts+"}" || err != nil && len(problems) == 0 {
		q.Fatalf("got %v and the error %v, want %s", result, err, counts)
	}
	for _, problem := range problems {
		if !strings.Contains(fmt.Sprint(err), problem) {
			q.Errorf("got the error %v, want %q", err, problem)
		}
	}
	return fmt.Sprint(err)
}

func (q *queueTest) wantStatuses(want string) {
	q.Helper()
	list, err := q.admin.ListDeadLetters(q.Context(),
		admin.ListDeadLettersRequest{DeadLetterSelection: allLetters.DeadLetterSelection, All: true})
	must.OK(q.T, err)
	var got []string
	for _, l := range list.Letters {
		got = append(got, l.Status)
	}
	if strings.Join(got, " ") != want {
		q.Errorf("got the statuses %v, want %s", got, want)
	}
}

func (q *queueTest) wantEachJobTwice(n int, options fetch.Options) {
	q.Helper()
	counts := map[string]int{}
	for _, r := range q.read("jobs", options) {
		counts[string(r.Value)]++
	}
	for i := range n {
		if got := counts[fmt.Sprint(i)]; got != 2 {
			q.Fatalf("job %d is in the queue %d times, want the original and one redrive", i, got)
		}
	}
}

func TestRedriveSendsDuplicateLettersOnceWithTheOriginalHeaders(t *testing.T) {
	t.Parallel()
	withQueue(t, func(q *queueTest) {
		q.produce(newRecord("jobs", "a", "trace=1", "expires-at=1999-01-01T00:00:00Z"),
			newRecord("jobs", "b", "expires-at=2999-01-01T00:00:00Z"), newRecord("jobs", "c"))
		q.produce(newLetter(0, "a"), newLetter(0, "a"), newLetter(1, ""), newLetter(2, "c", "__dlq.errors.group=other"))
		q.wantStatuses("dead duplicate dead")
		q.wantRedrive(allLetters, "2 1 0")
		q.broker.WantRecords("jobs", "a", "b", "c", "a", "b")
		records := q.read("jobs", fetch.Options{})
		const want = "[{trace 1} {__dlq.errors.redriven.from jobs-0@0} {__dlq.errors.redriven.for workers}] expires-at"
		if got := fmt.Sprintf("%s %s", records[3].Headers, records[4].Headers[0].Key); got != want {
			q.Errorf("got the headers %s, want %s", got, want)
		}

		// A late duplicate is recognized after the first letters are gone. Only the entry of the other job is deleted.
		q.produce(newLetter(1, "b"))
		q.deleteRecords("dlq.jobs", 4)
		q.wantRedrive(allLetters, "0 1 0")
		q.wantStatuses("redriven")
		if log := q.read("dlq.jobs.redrives", fetch.Options{}); len(log) != 5 || log[4].Value != nil {
			q.Errorf("the log has %d records, want two for each job and one tombstone", len(log))
		}
	})
}

func TestRedriveRefusesLettersThatItCannotVerify(t *testing.T) {
	t.Parallel()
	withQueue(t, func(q *queueTest) {
		q.broker.CreateTopic("payments", 1)
		q.broker.Produce("payments", "pay")
		q.broker.Produce("jobs", "a", "b", "c", "d")
		q.deleteRecords("jobs", 3)
		q.produce(newLetter(0, ""), newLetter(1, "b"), newLetter(2, "c", "trace=1"), newLetter(3, "forged"),
			newLetter(0, "pay", "__dlq.errors.topic=payments"), newLetter(0, "x", "__dlq.errors.partition=7"))
		q.wantRedrive(allLetters, "1 0 5", "jobs-0@0: the letter has no copy", "lacks any headers",
			"jobs-0@3: the copy does not match", "payments-0@0: the group does not consume", "jobs-7@0")
		q.wantRedrive(forcedLetters, "2 1 3", "no copy", "payments")
		q.broker.WantRecords("payments", "pay")

		limited := allLetters
		limited.MaxOffsets = 5
		q.wantRedrive(limited, "0 0 0", "too many records")
	})
}

func TestRedriveDistinguishesRecordsOfARecreatedTopic(t *testing.T) {
	t.Parallel()
	withQueue(t, func(q *queueTest) {
		q.addFailedJobs(1)
		q.wantRedrive(allLetters, "1 0 0")
		q.produce(newLetter(1, ""))
		_, err := kadm.NewClient(q.kafka).DeleteTopic(q.Context(), "jobs")
		must.OK(q.T, err)
		time.Sleep(time.Minute) // The time is virtual.
		q.broker.CreateTopic("jobs", 1)
		q.subscribe()
		q.addFailedJobs(1)
		q.produce(newRecord("jobs", "unrelated"))
		q.wantStatuses("redriven dead dead")
		q.wantRedrive(allLetters, "1 1 1", "may have been recreated")
	})
}

// redriveUntilCutOff disconnects the producer for good after some requests. It reports whether the redrive has failed.
func (q *queueTest) redriveUntilCutOff(requests int, apis ...string) bool {
	defer q.broker.Inject(moldautest.Fault{ClientID: "redrive", Disconnect: true, Skip: requests}, apis...).Remove()
	_, err := q.admin.Redrive(q.Context(), allLetters)
	return err != nil
}

func TestRedriveThatIsCutOffAtAnyRequestSendsEachRecordOnce(t *testing.T) {
	t.Parallel()
	const jobs = 3
	for _, level := range []string{"read_uncommitted", "read_committed"} {
		for requests, wasCutOff := 0, true; wasCutOff && !t.Failed(); requests++ {
			withQueue(t, func(q *queueTest) {
				q.addFailedJobs(jobs)
				wasCutOff = q.redriveUntilCutOff(requests, "Produce", "EndTxn")
				_, err := q.admin.Redrive(q.Context(), allLetters)
				hasAborted := len(q.read("jobs", fetch.Options{Uncommitted: true})) >
					len(q.read("jobs", fetch.Options{AwaitTransactions: true, Retries: 10}))
				if !hasAborted {
					must.OK(q.T, err)
				} else if !strings.Contains(fmt.Sprint(err), "left 3 aborted records") {
					q.Errorf("%s: got the error %v, want one about the aborted records", level, err)
				}
				q.wantEachJobTwice(jobs,
					fetch.Options{Uncommitted: level == "read_uncommitted", AwaitTransactions: true, Retries: 10})
			}, "share.isolation.level="+level)
		}
	}
}

func TestRedriveContinuesInItsSecondBatch(t *testing.T) {
	t.Parallel()
	withQueue(t, func(q *queueTest) {
		q.addFailedJobs(2003)
		q.redriveUntilCutOff(3, "EndTxn")
		// The second batch notes the end offset 3003 or 3004, because the marker of the first one follows its EndTxn
		// response.
		got := q.wantRedrive(allLetters, "3 2000 0", "1000 aborted records", "read_committed never receive")
		if !strings.Contains(got, "jobs-0@3003:") && !strings.Contains(got, "jobs-0@3004:") {
			q.Errorf("got the error %s, want the start of the second batch", got)
		}
		q.wantRedrive(allLetters, "0 2003 0")
		q.wantEachJobTwice(2003, fetch.Options{Uncommitted: true})
	})
}

func TestInterruptedRedriveStaysUncertainAfterItsRecordsAreDeleted(t *testing.T) {
	t.Parallel()
	withQueue(t, func(q *queueTest) {
		q.produce(newRecord("jobs", "a", "trace=1"), newLetter(0, "a", "trace=1"))
		q.redriveUntilCutOff(1, "EndTxn")
		q.deleteRecords("jobs", -1)
		q.wantRedrive(allLetters, "0 0 1", "may have sent")
		q.wantStatuses("uncertain")
		q.wantRedrive(forcedLetters, "1 0 0")
		q.wantRedrive(forcedLetters, "0 1 0")
	})
}

func TestConcurrentRedrivesSendEachRecordOnce(t *testing.T) {
	t.Parallel()
	for headStart := time.Duration(0); headStart < 6*time.Second; headStart += 700 * time.Millisecond {
		withQueue(t, func(q *queueTest) {
			q.addFailedJobs(3)
			q.broker.Inject(moldautest.Fault{ClientID: "redrive", Delay: time.Second}, "Produce", "EndTxn")
			var wg sync.WaitGroup
			var firstErr error
			wg.Go(func() { _, firstErr = q.admin.Redrive(q.Context(), allLetters) })
			time.Sleep(headStart) // The time is virtual.
			_, err := q.admin.Redrive(q.Context(), allLetters)
			wg.Wait()
			if strings.Contains(fmt.Sprint(err), "has stopped") && firstErr != nil {
				q.Errorf("both redrives have failed: %v; %v", firstErr, err)
			}
			q.wantEachJobTwice(3, fetch.Options{Uncommitted: true})
		})
	}
}

func TestRedriveRefusesALetterForATransactionMarker(t *testing.T) {
	t.Parallel()
	withQueue(t, func(q *queueTest) {
		q.addFailedJobs(1)
		q.wantRedrive(allLetters, "1 0 0") // Offset 2 is the marker.
		q.produce(newLetter(2, "forged", "trace=1"), newLetter(2, ""))
		q.wantRedrive(allLetters, "0 1 2", "the letter is forged")
	})
}

func TestLimitedRedriveRejectsALogWithManyEntriesForOneRecord(t *testing.T) {
	t.Parallel()
	withQueue(t, func(q *queueTest) {
		q.wantRedrive(allLetters, "0 0 0")
		var entries []*kgo.Record
		for i := range 200 {
			key := fmt.Appendf(nil, `{"group":"workers","digest":"%d"}`, i)
			entries = append(entries, &kgo.Record{Topic: "dlq.jobs.redrives", Key: key, Value: []byte("{}")})
		}
		q.produce(entries...)
		limited := allLetters
		limited.MaxOffsets = 1000
		q.wantRedrive(limited, "0 0 0", "too many records")
	})
}

func TestRedriveAppliesTheSizeLimitAfterCompression(t *testing.T) {
	t.Parallel()
	withQueue(t, func(q *queueTest) {
		random := func(size int) string {
			data := make([]byte, size)
			_, _ = rand.Read(data)
			return string(data)
		}
		// The second job fits only if it is compressed, and the third does not fit. The last two need two batches.
		jobs := []string{"small", strings.Repeat("tea", 10_000), random(5000), random(3000), random(3000)}
		for i, job := range jobs {
			q.produce(newRecord("jobs", job), newLetter(i, ""))
		}
		setLimit := func(limit string) {
			must.Get(kadm.NewClient(q.kafka).AlterTopicConfigs(q.Context(),
				[]kadm.AlterConfig{{Name: "max.message.bytes", Value: &limit}}, "jobs"))(q.T)
		}
		setLimit("4096")
		q.wantRedrive(allLetters, "4 0 1", "jobs-0@2: the record needs")
		q.wantStatuses("redriven redriven dead redriven redriven")
		setLimit("6000")
		q.wantRedrive(allLetters, "1 4 0")
	})
}

func TestRedriveNeedsForceForAnAbortedRecord(t *testing.T) {
	t.Parallel()
	withQueue(t, func(q *queueTest) {
		producer := q.broker.Client(kgo.TransactionalID("t"))
		for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
			must.OK(q.T, cmp.Or(producer.BeginTransaction(),
				producer.ProduceSync(q.Context(), newRecord("jobs", "a")).FirstErr(),
				producer.EndTransaction(q.Context(), end)))
		}
		q.produce(newLetter(0, "a"), newLetter(2, "a"))
		q.wantRedrive(allLetters, "1 0 1", "jobs-0@0: its producer has aborted")
		q.wantRedrive(forcedLetters, "1 1 0")
	})
}

func TestRedriveNeedsForceForACompactedTopic(t *testing.T) {
	t.Parallel()
	withQueue(t, func(q *queueTest) {
		_, err := kadm.NewClient(q.kafka).AlterTopicConfigs(q.Context(),
			[]kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")}}, "jobs")
		must.OK(q.T, err)
		q.produce(&kgo.Record{Topic: "jobs", Key: []byte("k"), Value: []byte("old")}, newLetter(0, ""))
		q.wantRedrive(allLetters, "0 0 1", "newer value")
		q.broker.Inject(moldautest.Fault{Error: "TOPIC_AUTHORIZATION_FAILED", Match: func(r kmsg.Request) bool {
			return r.(*kmsg.DescribeConfigsRequest).Resources[0].ResourceName == "jobs"
		}}, "DescribeConfigs")
		q.wantRedrive(allLetters, "0 0 1", "DescribeConfigs")
		q.wantRedrive(forcedLetters, "1 0 0")
	})
}

// After a failover, the redrive log can be ahead of the queue.
func TestRedriveByIDSendsARecordThatTheQueueHasLost(t *testing.T) {
	t.Parallel()
	withQueue(t, func(q *queueTest) {
		q.produce(newRecord("jobs", "0"), newLetter(0, "0"), newLetter(0, "0"))
		q.wantRedrive(allLetters, "1 1 0")
		_, err := kadm.NewClient(q.kafka).DeleteTopic(q.Context(), "jobs")
		must.OK(q.T, err)
		time.Sleep(time.Minute) // The time is virtual.
		q.broker.CreateTopic("jobs", 1)
		q.subscribe()
		q.produce(newRecord("jobs", "0"))
		q.wantStatuses("redriven redriven")
		byID := allLetters
		byID.IDs = []string{"0@0", "0@1"}
		q.wantRedrive(byID, "1 1 0")
		q.wantRedrive(byID, "0 2 0")
	})
}

func TestCountsOfAQueueAreUnknownWithoutALeader(t *testing.T) {
	t.Parallel()
	withQueue(t, func(q *queueTest) {
		q.broker.Produce("jobs", "a")
		q.broker.Inject(moldautest.Fault{Error: "NOT_LEADER_OR_FOLLOWER"}, "DescribeProducers")
		status, err := q.admin.DescribeQueue(q.Context(), "workers")
		if !errors.Is(err, admin.ErrPartial) || status.Waiting != nil || status.OldestAgeMs != nil {
			q.Errorf("got %+v and the error %v, want unknown counts", status, err)
		}
	})
}
