package integration

// This is the conformance test of package fetch. It is here because this test binary already links the broker.

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/kafka/quotatest"
	"moldau.dev/moldau/moldautest"
)

// reader reads the committed records of the topic "t" in one of the ways that package fetch offers.
type reader func(ctx context.Context, cl *kgo.Client, visit func(*kgo.Record)) error

var retryForever = fetch.Options{Retries: math.MaxInt}

var readers = map[string]reader{
	"Read": func(ctx context.Context, cl *kgo.Client, visit func(*kgo.Record)) error {
		topic, err := fetch.Lookup(ctx, cl, "t", retryForever)
		if err != nil {
			return err
		}
		ranges, err := topic.Ranges(ctx)
		if err != nil {
			return err
		}
		return topic.Read(ctx, ranges, func(r *kgo.Record) error {
			visit(r)
			return nil
		})
	},
	"ScanTopic": func(ctx context.Context, cl *kgo.Client, visit func(*kgo.Record)) error {
		return client.ScanTopic(ctx, cl, "t", func(r *kgo.Record) error {
			visit(r)
			return nil
		})
	},
	"CatchUp": func(ctx context.Context, cl *kgo.Client, visit func(*kgo.Record)) error {
		return catchUp(ctx, cl, new(fetch.Follower), visit)
	},
	"Follow": follow,
}

func catchUp(ctx context.Context, cl *kgo.Client, f *fetch.Follower, visit func(*kgo.Record)) error {
	topic, err := fetch.Lookup(ctx, cl, "t", retryForever)
	if err != nil {
		return err
	}
	return f.CatchUp(ctx, topic, func(chunk fetch.Chunk) error {
		for _, r := range chunk.Records {
			visit(r)
		}
		return nil
	})
}

// follow follows the topic until it has seen the key "z".
func follow(ctx context.Context, cl *kgo.Client, visit func(*kgo.Record)) error {
	topic, err := fetch.Lookup(ctx, cl, "t", retryForever)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lock := make(chan struct{}, 1) // Waiting for a mutex would stop virtual time.
	isDone := false
	err = new(fetch.Follower).Follow(ctx, topic, func(chunk fetch.Chunk) {
		lock <- struct{}{}
		defer func() { <-lock }()
		for _, r := range chunk.Records {
			visit(r)
			if string(r.Key) == "z" {
				isDone = true
				cancel()
			}
		}
	})
	if isDone {
		return nil
	}
	return err
}

// fetchFixture is a cluster in virtual time with the topic "t". Each Fetch response has only one batch of write.
type fetchFixture struct {
	*moldautest.Cluster
	t      *testing.T
	admin  *kadm.Client
	reader reader
}

func withFetchFixture(t *testing.T, brokers int, r reader, test func(*fetchFixture)) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := moldautest.StartCluster(t, brokers, moldautest.WithVirtualNetwork(), moldautest.WithTopic("t", 1),
			moldautest.WithConfig("fetch.max.bytes=1024"))
		test(&fetchFixture{c, t, kadm.NewClient(c.Client()), r})
	})
}

func forEachReader(t *testing.T, brokers int, test func(*fetchFixture)) {
	t.Parallel()
	for name, r := range readers {
		t.Run(name, func(t *testing.T) { withFetchFixture(t, brokers, r, test) })
	}
}

func (f *fetchFixture) check(_ any, err error) {
	f.t.Helper()
	if err != nil {
		f.t.Error(err)
	}
}

func (f *fetchFixture) producer(opts ...kgo.Opt) *kgo.Client {
	return f.Client(append(opts,
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

// write appends one batch to partition 0 for each letter, which is the key of its record.
func (f *fetchFixture) write(keys string) { f.writeWith(f.producer(), 0, keys) }

func (f *fetchFixture) writeWith(cl *kgo.Client, partition int32, keys string) {
	for _, key := range []byte(keys) {
		r := &kgo.Record{Topic: "t", Partition: partition, Key: []byte{key}, Value: make([]byte, 1000)}
		f.check(cl.ProduceSync(f.t.Context(), r).First())
	}
}

// read returns the keys that the reader visits. It calls the function of a key in after when it has visited that key.
func (f *fetchFixture) read(cl *kgo.Client, after map[string]func()) (keys string, _ error) {
	ctx, cancel := context.WithTimeout(f.t.Context(), 5*time.Minute)
	defer cancel()
	err := f.reader(ctx, cl, func(r *kgo.Record) {
		keys += string(r.Key)
		if do := after[string(r.Key)]; do != nil {
			do()
		}
	})
	return keys, err
}

func (f *fetchFixture) want(want string, cl *kgo.Client, after map[string]func()) {
	f.t.Helper()
	if got, err := f.read(cl, after); got != want || err != nil {
		f.t.Errorf("got the keys %q and the error %v, want %q", got, err, want)
	}
}

// writeDurably writes keys that survive losePower.
func (f *fetchFixture) writeDurably(keys string) {
	f.write(keys)
	f.Broker(1).Restart()
}

func (f *fetchFixture) losePower() {
	f.Broker(1).PowerFailure()
	f.Broker(1).Start()
}

func (f *fetchFixture) recreate(keys string) {
	f.check(f.admin.DeleteTopic(f.t.Context(), "t"))
	f.CreateTopic("t", 1)
	f.write(keys)
}

func isTruncated(err error) bool { return errors.As(err, new(*fetch.TruncatedError)) }

func TestReadersWaitWhenTheyAreThrottled(t *testing.T) {
	forEachReader(t, 1, func(f *fetchFixture) {
		const keys = "abcdefghijklmnopqrstuvwxyz"
		f.write(keys)
		must.OK(f.t, quotatest.LimitFetches(f.t.Context(), f.Client(), "", 1000))
		var throttled atomic.Int32
		f.want(keys, f.editingClient(func(resp kmsg.Response) {
			if fetched, ok := resp.(*kmsg.FetchResponse); ok && len(fetched.Topics) == 0 {
				throttled.Add(1)
			}
		}), nil)
		if throttled.Load() == 0 {
			f.t.Error("no response was throttled")
		}
	})
}

func TestReadersContinueAfterFailover(t *testing.T) {
	forEachReader(t, 3, func(f *fetchFixture) {
		f.write("abcz")
		first := f.Leader("t", 0)
		f.want("abcz", f.Client(), map[string]func(){
			"a": first.Stop,
			"b": first.Start,
			"c": func() { f.Leader("t", 0).Kill() },
		})
	})
}

func TestReadersRetryOnlyTransientErrors(t *testing.T) {
	forEachReader(t, 1, func(f *fetchFixture) {
		f.write("abz")
		b := f.Broker(1)
		b.Inject(moldautest.Fault{Error: "NOT_LEADER_OR_FOLLOWER", Skip: 1, Times: 2}, "Fetch")
		b.Inject(moldautest.Fault{DropResponse: true, Skip: 2, Times: 1}, "Fetch")
		f.want("abz", f.Client(), nil)
		b.Inject(moldautest.Fault{Error: "TOPIC_AUTHORIZATION_FAILED", Times: 1}, "Fetch")
		if _, err := f.read(f.Client(), nil); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			f.t.Errorf("got %v, want TOPIC_AUTHORIZATION_FAILED", err)
		}
	})
}

func TestReadersReportTruncation(t *testing.T) {
	for name, newKeys := range map[string]string{"shorter log": "", "log that has grown again": "vwxyz"} {
		t.Run(name, func(t *testing.T) {
			forEachReader(t, 1, func(f *fetchFixture) {
				f.writeDurably("a")
				f.write("bcdz")
				got, err := f.read(f.Client(), map[string]func(){"c": func() {
					f.losePower()
					f.write(newKeys)
				}})
				if got != "abc" || !isTruncated(err) {
					f.t.Errorf("got the keys %q and the error %v, want abc and a truncation", got, err)
				}
			})
		})
	}
}

func TestScanDoesNotWaitForRecordsThatWereLost(t *testing.T) {
	withFetchFixture(t, 1, readers["ScanTopic"], func(f *fetchFixture) {
		f.writeDurably("a")
		f.write("bz")
		if got, err := f.read(f.Client(), map[string]func(){"a": f.losePower}); got != "a" || !isTruncated(err) {
			f.t.Errorf("got the keys %q and the error %v, want a and a truncation", got, err)
		}
	})
}

func TestReadersReportADeletedOrRecreatedTopic(t *testing.T) {
	forEachReader(t, 1, func(f *fetchFixture) {
		f.write("abz")
		got, err := f.read(f.Client(), map[string]func(){"a": func() { f.recreate("xyz") }})
		if got != "a" || !errors.Is(err, fetch.ErrRecreated) {
			f.t.Errorf("got the keys %q and the error %v, want a and ErrRecreated", got, err)
		}
		got, err = f.read(f.Client(), map[string]func(){"x": func() {
			f.check(f.admin.DeleteTopic(f.t.Context(), "t"))
		}})
		if got != "x" || !errors.Is(err, fetch.ErrNoTopic) {
			f.t.Errorf("got the keys %q and the error %v, want x and ErrNoTopic", got, err)
		}
	})
}

func TestReadersIgnoreABrokerThatDoesNotKnowTheTopicYet(t *testing.T) {
	forEachReader(t, 1, func(f *fetchFixture) {
		f.write("abz")
		var stale atomic.Int32 // stale is the number of Metadata responses that are still to lack the topic.
		cl := f.editingClient(func(resp kmsg.Response) {
			if metadata, ok := resp.(*kmsg.MetadataResponse); ok && len(metadata.Topics) > 0 && stale.Add(-1) >= 0 {
				metadata.Topics[0] = kmsg.MetadataResponseTopic{
					Topic: new("t"), ErrorCode: kerr.UnknownTopicOrPartition.Code,
				}
			}
		})
		f.want("abz", cl, map[string]func(){"a": func() {
			f.Broker(1).Inject(moldautest.Fault{Error: "NOT_LEADER_OR_FOLLOWER", Times: 1}, "Fetch")
			stale.Store(2)
		}})
		if stale.Load() > 0 {
			f.t.Error("the reader has not requested the metadata again")
		}
	})
}

func TestReadersReportRecordsThatAreDeletedDuringTheRead(t *testing.T) {
	forEachReader(t, 1, func(f *fetchFixture) {
		f.write("abcdz")
		got, err := f.read(f.Client(), map[string]func(){"a": func() {
			var before kadm.Offsets
			before.AddOffset("t", 0, 3, -1)
			f.check(f.admin.DeleteRecords(f.t.Context(), before))
		}})
		if got != "a" || err == nil || !strings.Contains(err.Error(), "offsets 1 to 2 of partition 0 were deleted") {
			f.t.Errorf("got the keys %q and the error %v, want a and the deleted offsets", got, err)
		}
		f.want("dz", f.Client(), nil)
	})
}

// An empty header has 2 bytes in a batch, and 40 bytes in a kgo.Record.
func TestDecoderCountsTheMemoryOfHeaders(t *testing.T) {
	withFetchFixture(t, 1, nil, func(f *fetchFixture) {
		cl := f.Client(kgo.ProducerBatchCompression(kgo.ZstdCompression()))
		for range 3 {
			r := &kgo.Record{Topic: "t", Headers: make([]kgo.RecordHeader, 20_000)}
			f.check(cl.ProduceSync(f.t.Context(), r).First())
		}
		topic := must.Get(fetch.Lookup(f.t.Context(), cl, "t", retryForever))(f.t)
		cursor := topic.Cursor(0, fetch.Position{}, 1<<20)
		result := must.Get(fetch.Request{}.Send(f.t.Context(), cl.Broker(1), cursor))(f.t)[0]
		chunk, err := (&fetch.Decoder{MaxBatchSize: 1_000_000}).Decode(result, fetch.NoEnd)
		if err != nil || len(chunk.Records) != 2 {
			f.t.Errorf("got %d records and the error %v, want the 2 that spend the budget", len(chunk.Records), err)
		}
		_, err = (&fetch.Decoder{MaxBatchSize: 100_000}).Decode(result, fetch.NoEnd)
		if !errors.Is(err, compress.ErrTooLarge) {
			f.t.Errorf("got %v, want ErrTooLarge", err)
		}
	})
}

// writeTransactions commits the lowercase keys, aborts the uppercase ones, and leaves a transaction open at the end.
func (f *fetchFixture) writeTransactions() {
	one, two := f.producer(kgo.TransactionalID("one")), f.producer(kgo.TransactionalID("two"))
	begin := func(cl *kgo.Client, keys string) {
		f.check(nil, cl.BeginTransaction())
		f.writeWith(cl, 0, keys)
	}
	begin(one, "A")
	begin(two, "b")
	f.writeWith(one, 0, "C")
	f.check(nil, one.EndTransaction(f.t.Context(), kgo.TryAbort))
	f.check(nil, two.EndTransaction(f.t.Context(), kgo.TryCommit))
	begin(one, "z")
	f.check(nil, one.EndTransaction(f.t.Context(), kgo.TryCommit))
	begin(one, "O")
}

func TestReadersSkipAbortedAndOpenTransactions(t *testing.T) {
	forEachReader(t, 1, func(f *fetchFixture) {
		f.writeTransactions()
		f.want("bz", f.Client(), nil)
	})
}

func TestBatchesMarksAbortedAndControlBatches(t *testing.T) {
	readBatches := func(ctx context.Context, cl *kgo.Client, visit func(*kgo.Record)) error {
		topic, err := fetch.Lookup(ctx, cl, "t", retryForever)
		if err != nil {
			return err
		}
		results, err := fetch.Request{}.Send(ctx, cl.Broker(1), topic.Cursor(0, fetch.Position{}, 1<<20))
		if err != nil {
			return err
		}
		for batch, err := range results[0].Batches() {
			if err != nil {
				return err
			}
			for r := range batch.Records(1 << 20) {
				if !batch.IsHidden {
					visit(&kgo.Record{Key: r.Key})
				}
			}
		}
		return nil
	}
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := moldautest.StartCluster(t, 1, moldautest.WithVirtualNetwork(), moldautest.WithTopic("t", 1))
		f := &fetchFixture{Cluster: c, t: t, reader: readBatches}
		f.writeTransactions()
		f.want("bz", f.Client(), nil)
	})
}

// A broker sends a response without batches if it is still loading them from an object store. Apache Kafka also does so
// if compaction has removed the rest of the log.
func TestEmptyResponseEndsAScanOnlyIfTheOffsetIsOnDisk(t *testing.T) {
	for want, localStart := range map[string]int64{"a": 0, "abz": 2} {
		t.Run(want, func(t *testing.T) {
			withFetchFixture(t, 1, readers["Read"], func(f *fetchFixture) {
				f.write("abz")
				var fetches atomic.Int32
				f.want(want, f.editingClient(func(resp kmsg.Response) {
					switch resp := resp.(type) {
					case *kmsg.FetchResponse:
						if fetches.Add(1) == 2 {
							resp.Topics[0].Partitions[0].RecordBatches = nil
						}
					case *kmsg.ListOffsetsResponse:
						if fetches.Load() == 2 {
							resp.Topics[0].Partitions[0].Offset = localStart
						}
					}
				}), nil)
			})
		})
	}
}

func TestScanFailsAtADamagedBatch(t *testing.T) {
	for name, damage := range map[string]func([]byte){
		"checksum": func(batch []byte) { batch[100]++ },
		"length":   func(batch []byte) { batch[9]++ },
	} {
		t.Run(name, func(t *testing.T) {
			withFetchFixture(t, 1, readers["Read"], func(f *fetchFixture) {
				f.write("az")
				got, err := f.read(f.editingClient(func(resp kmsg.Response) {
					if fetched, ok := resp.(*kmsg.FetchResponse); ok {
						damage(fetched.Topics[0].Partitions[0].RecordBatches)
					}
				}), nil)
				if got != "" || err == nil {
					f.t.Errorf("got the keys %q and the error %v", got, err)
				}
			})
		})
	}
}

func TestFollowFailsAtAResponseWithoutAWholeBatch(t *testing.T) {
	followWithoutRetries := func(ctx context.Context, cl *kgo.Client, visit func(*kgo.Record)) error {
		topic, err := fetch.Lookup(ctx, cl, "t", fetch.Options{})
		if err != nil {
			return err
		}
		return new(fetch.Follower).Follow(ctx, topic, func(chunk fetch.Chunk) { visit(chunk.Records[0]) })
	}
	withFetchFixture(t, 1, followWithoutRetries, func(f *fetchFixture) {
		f.write("abz")
		var fetches atomic.Int32
		got, err := f.read(f.editingClient(func(resp kmsg.Response) {
			// Only one response is cut. Otherwise a follower that ignores it would spin and stop virtual time.
			if fetched, ok := resp.(*kmsg.FetchResponse); ok && fetches.Add(1) == 2 {
				p := &fetched.Topics[0].Partitions[0]
				p.RecordBatches = p.RecordBatches[:100]
			}
		}), nil)
		if got != "a" || !errors.Is(err, kerr.CorruptMessage) {
			f.t.Errorf("got the keys %q and the error %v, want a and CORRUPT_MESSAGE", got, err)
		}
	})
}

// An earlier cursor would skip records if it took the data of the last one.
func TestSendServesOnlyTheLastCursorOfAPartition(t *testing.T) {
	withFetchFixture(t, 1, nil, func(f *fetchFixture) {
		f.write("abz")
		cl := f.Client()
		topic := must.Get(fetch.Lookup(f.t.Context(), cl, "t", retryForever))(f.t)
		results := must.Get(fetch.Request{}.Send(f.t.Context(), cl.Broker(1),
			topic.Cursor(0, fetch.Position{Offset: 0}, 1<<20), topic.Cursor(0, fetch.Position{Offset: 2}, 1<<20)))(f.t)
		if first := results[0]; first.HasBatches() || !fetch.IsTransient(first.Err) {
			f.t.Errorf("the first cursor got the error %v, want a transient error and no data", first.Err)
		}
		chunk, err := new(fetch.Decoder).Decode(results[1], fetch.NoEnd)
		if err != nil || len(chunk.Records) != 1 || string(chunk.Records[0].Key) != "z" {
			f.t.Errorf("the last cursor got %d records and the error %v, want only z", len(chunk.Records), err)
		}
	})
}

func TestCatchUpContinuesAndNoticesALossAtTheSameOffset(t *testing.T) {
	var follower fetch.Follower
	resume := func(ctx context.Context, cl *kgo.Client, visit func(*kgo.Record)) error {
		return catchUp(ctx, cl, &follower, visit)
	}
	withFetchFixture(t, 1, resume, func(f *fetchFixture) {
		f.writeDurably("a")
		f.want("a", f.Client(), nil)
		snapshot := follower
		f.write("b")
		f.want("b", f.Client(), nil)
		f.want("", f.Client(), nil)
		f.losePower()
		f.write("x")
		if _, err := f.read(f.Client(), nil); !isTruncated(err) {
			f.t.Errorf("got %v, want a truncation", err)
		}
		follower = snapshot
		f.want("x", f.Client(), nil)
		f.recreate("yz")
		if _, err := f.read(f.Client(), nil); !errors.Is(err, fetch.ErrRecreated) {
			f.t.Errorf("got %v, want ErrRecreated", err)
		}
	})
}

func TestFollowReadsNewPartitionsOnAllBrokers(t *testing.T) {
	withFetchFixture(t, 3, follow, func(f *fetchFixture) {
		f.write("a")
		next := func(partition int32, key string) func() {
			return func() { f.writeWith(f.producer(), partition, key) }
		}
		f.want("abcz", f.Client(), map[string]func(){
			"a": func() {
				f.check(f.admin.UpdatePartitions(f.t.Context(), 3, "t"))
				f.Leader("t", 2)
				next(2, "b")()
			},
			"b": next(1, "c"),
			"c": next(0, "z"),
		})
	})
}

// editingClient returns a client whose Fetch, ListOffsets and Metadata responses pass through edit.
func (f *fetchFixture) editingClient(edit func(kmsg.Response)) *kgo.Client {
	return f.Client(kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		broker, err := f.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		near, far := net.Pipe()
		go func() {
			defer broker.Close()
			defer far.Close()
			for relay(far, broker, edit) == nil {
			}
		}()
		return near, nil
	}))
}

// relay forwards one request and its response.
func relay(from, to net.Conn, edit func(kmsg.Response)) error {
	request, err := readFrame(from)
	if err != nil {
		return err
	}
	if err := writeFrame(to, request); err != nil {
		return err
	}
	response, err := readFrame(to)
	if err != nil {
		return err
	}
	switch key := kmsg.Key(binary.BigEndian.Uint16(request)); key {
	case kmsg.Fetch, kmsg.ListOffsets, kmsg.Metadata:
		const headerSize = 5 // The header has a correlation ID and no tagged fields.
		resp := key.Response()
		resp.SetVersion(int16(binary.BigEndian.Uint16(request[2:])))
		if err := resp.ReadFrom(response[headerSize:]); err != nil {
			return err
		}
		edit(resp)
		response = resp.AppendTo(response[:headerSize:headerSize])
	}
	return writeFrame(from, response)
}

func readFrame(r io.Reader) ([]byte, error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(r, frame)
	return frame, err
}

func writeFrame(w io.Writer, frame []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	return err
}
