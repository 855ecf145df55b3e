package observer

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

func TestObserverAppliesOnlyCommittedRecords(t *testing.T) {
	run(t, func(t *testing.T, c *testCluster) {
		c.maxBytes = 150 // Limit the size of Fetch responses, so that they end in the middle of a record batch.
		x := c.observe(c.options())
		defer x.stop()
		began := time.Now()
		if err := x.WaitCaughtUp(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > 20*time.Millisecond {
			t.Errorf("a new broker waited for %v", took)
		}
		c.append(config("a"))
		c.append(config("b"))
		time.Sleep(time.Second)
		x.expect()
		if x.LogEndOffset() != 6 {
			t.Errorf("the log ends at %d, want 6 because uncommitted records are fetched too", x.LogEndOffset())
		}
		c.commit()
		began = time.Now()
		x.expect("a", "b")
		if took := time.Since(began); took > 0 {
			t.Errorf("a change took %v", took)
		}
		leader, epoch := x.Leader()
		if leader != 1 || epoch != 1 || x.KRaftVersion() != 1 || len(x.Voters()) != 3 || x.LeaderError() != nil {
			t.Errorf("leader %d of epoch %d, kraft.version %d, %d voters, %v",
				leader, epoch, x.KRaftVersion(), len(x.Voters()), x.LeaderError())
		}
	})
}

func TestObserverResumesFromLocalLog(t *testing.T) {
	run(t, func(t *testing.T, c *testCluster) {
		x := c.observe(c.options())
		c.write("a")
		x.expect("a")
		x.stop()
		c.write("b")
		c.takeRequests()
		x = c.observe(c.options())
		x.expect("a", "b")
		for _, q := range c.takeRequests() {
			if at := q.Topics[0].Partitions[0].FetchOffset; at < 5 {
				t.Errorf("offset %d is fetched again", at)
			}
		}
		x.stop()

		// Restart the observer twice. While it is stopped, the leader deletes the records that it has not fetched yet.
		// The observer has no snapshot the first time, and an outdated snapshot the second time.
		for _, topic := range []string{"c", "d"} {
			c.write(topic)
			c.compact()
			c.write(topic + "2")
			x = c.observe(c.options())
			if topic == "c" {
				x.expect("a", "b", "c", "c2")
			} else {
				x.expect("a", "b", "c", "c2", "d", "d2")
			}
			if newest := x.Snapshots.Newest(); newest.ID != c.snapshot {
				t.Errorf("got newest snapshot %+v, want the leader's", newest)
			}
			x.stop()
		}
	})
}

func TestInterruptedDownloadResumesAndStallsOnlyAfterLong(t *testing.T) {
	run(t, func(t *testing.T, c *testCluster) {
		c.write("a")
		c.compact()
		var starts atomic.Int32
		var repaired atomic.Bool
		c.dropsChunk = func(position int64) bool {
			if position == 0 {
				starts.Add(1)
			}
			return position > 0 && !repaired.Load()
		}
		x := c.observe(c.options())
		defer x.stop()
		time.Sleep(downloadStallTimeout)
		if err := x.StallError(); err != nil {
			t.Errorf("stalled too early: %v", err)
		}
		time.Sleep(10 * time.Second)
		if x.StallError() == nil {
			t.Error("the observer is not stalled, although it cannot get new metadata")
		}
		repaired.Store(true)
		x.expect("a")
		synctest.Wait()
		if err := x.StallError(); err != nil || starts.Load() != 1 {
			t.Errorf("the download started %d times, and the stall error is %v", starts.Load(), err)
		}
	})
}

func TestFullDiskDuringDownloadStallsAtOnce(t *testing.T) {
	run(t, func(t *testing.T, c *testCluster) {
		c.write("a")
		c.compact()
		o, disk := c.options(), faultfs.New(c.fs)
		o.FS = disk
		full := disk.Inject(faultfs.Fault{
			Path: partitionDir + "/*.part", Kinds: []faultfs.Kind{faultfs.Write}, Err: syscall.ENOSPC,
		})
		x := c.observe(o)
		defer x.stop()
		time.Sleep(time.Second)
		if err := x.StallError(); err == nil || vfs.Classify(err) != vfs.Full {
			t.Errorf("got the stall error %v, want a full disk", err)
		}
		full.Remove()
		x.expect("a")
	})
}

// A broker whose snapshot already covers the whole log must learn that it is caught up without waiting for a long poll.
func TestUpToDateObserverCatchesUpWithoutLongPoll(t *testing.T) {
	run(t, func(t *testing.T, c *testCluster) {
		c.write("a")
		c.compact()
		for range 2 {
			x := c.observe(c.options())
			began := time.Now()
			if err := x.WaitCaughtUp(t.Context()); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took > 20*time.Millisecond {
				t.Errorf("catching up took %v", took)
			}
			x.expect("a")
			x.stop()
		}
	})
}

// The broker writes its own snapshots and restarts from them.
func TestObserverWritesAndLoadsOwnSnapshots(t *testing.T) {
	run(t, func(t *testing.T, c *testCluster) {
		o := c.options()
		o.SnapshotBytes = 500
		x := c.observe(o)
		for _, topic := range strings.Split("abcdefghij", "") {
			c.write(topic)
			x.expect(strings.Split("abcdefghij"[:strings.Index("abcdefghij", topic)+1], "")...)
			// Wait until a pending snapshot has been written. The next snapshot cannot be scheduled until then.
			synctest.Wait()
		}
		newest := x.Snapshots.Newest()
		x.stop()
		// The test has written ten config records, one per offset. A recent snapshot therefore ends at offset 8 or
		// later.
		if newest.Offset < 8 || len(newest.Voters) != 3 {
			t.Fatalf("the newest snapshot is %+v", newest)
		}
		for id := range kafka.NodeID(3) {
			c.kill(id + 1)
		}
		y, err := Open(o)
		if err != nil {
			t.Fatal(err)
		}
		if y.Metadata.Image().Offset() != newest.Offset-1 {
			t.Errorf("the broker restarts at offset %d, want the end of its snapshot", y.Metadata.Image().Offset())
		}
		if err := y.Close(); err != nil {
			t.Error(err)
		}
	})
}

// The leader is killed, and the other controllers keep reporting it as the leader for two seconds. The observer must
// find the new leader and truncate the old leader's uncommitted records.
func TestObserverFollowsNewLeaderAndTruncates(t *testing.T) {
	run(t, func(t *testing.T, c *testCluster) {
		x := c.observe(c.options())
		defer x.stop()
		c.write("a")
		x.expect("a")
		c.append(config("lost"))
		time.Sleep(time.Second)
		c.kill(1)
		c.takeRequests()
		time.Sleep(2 * time.Second)
		if n := len(c.takeRequests()); n < 20 || n > 60 {
			t.Errorf("got %d requests in 2 s without a leader, want 20 to 60", n)
		}
		if leader, _ := x.Leader(); leader != kafka.NoNode || x.LeaderError() == nil {
			t.Errorf("leader %d, %v", leader, x.LeaderError())
		}
		c.elect(3, 5)
		c.append(config("b"))
		elected := time.Now()
		for leader, _ := x.Leader(); leader != 3; leader, _ = x.Leader() {
			time.Sleep(time.Millisecond)
		}
		if took := time.Since(elected); took > 60*time.Millisecond {
			t.Errorf("the new leader was found after %v", took)
		}
		time.Sleep(time.Second)
		if end := x.HighWatermark(); end != 5 {
			t.Errorf("got high watermark %d while the leader does not know its own, want 5", end)
		}
		c.commit()
		x.expect("a", "b")
		state, err := quorum.ReadState(c.fs, partitionDir)
		if err != nil || state.Leader != 3 || state.Epoch != 2 {
			t.Errorf("quorum-state: %+v, %v", state, err)
		}
	})
}

func TestObserverStopsIfControllersLostMetadata(t *testing.T) {
	run(t, func(t *testing.T, c *testCluster) {
		x := c.observe(c.options())
		c.write("a")
		c.write("b")
		x.expect("a", "b")
		c.elect(2, 5)
		c.write("c")
		err := <-x.done
		if err == nil || !strings.Contains(err.Error(), "agrees with this broker's only up to offset 5, but all "+
			"records up to 6 were committed") || !strings.Contains(err.Error(), partitionDir) {
			t.Errorf("Run returned %v", err)
		}
		if err := x.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestLeaderErrorExplainsMissingLeader(t *testing.T) {
	run(t, func(t *testing.T, c *testCluster) {
		c.kill(1)
		o := c.options()
		x := c.observe(o)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		err := x.WaitCaughtUp(ctx)
		if err == nil || !strings.Contains(err.Error(), "the controllers have no leader") {
			t.Errorf("without a leader: %v", err)
		}
		c.kill(2)
		c.kill(3)
		time.Sleep(10 * time.Second)
		const want = "cannot reach any controller: start them, or correct controller.quorum.bootstrap.servers ("
		err = x.LeaderError()
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "controller-2:9093: ") {
			t.Errorf("without any controller: %v", err)
		}
		x.stop()
		if n := strings.Count(c.logs.String(), "level=WARN"); n != 1 {
			t.Errorf("%d warnings in 20 s:\n%s", n, c.logs.String())
		}
	})
}

// replayExchange reads one request, checks that it matches a recorded request of an Apache Kafka broker, and sends the
// recorded response.
func replayExchange(t *testing.T, conn net.Conn, exchanges [][2][]byte) error {
	size := make([]byte, 4)
	if _, err := io.ReadFull(conn, size); err != nil {
		return err
	}
	frame := make([]byte, binary.BigEndian.Uint32(size))
	if _, err := io.ReadFull(conn, frame); err != nil {
		return err
	}
	h, body, err := protocol.ParseHeader(frame)
	if err != nil {
		return err
	}
	if h.Key == protocol.APIVersionsKey {
		_, err = conn.Write(protocol.AppendResponse(nil, h.CorrelationID, apiVersions(h.Version)))
		return err
	}
	got := fetchOf(t, h, body)
	for _, exchange := range exchanges {
		recordedHeader, recordedBody, err := protocol.ParseHeader(exchange[0])
		if err != nil {
			return err
		}
		want := fetchOf(t, recordedHeader, recordedBody)
		p, q := &got.Topics[0].Partitions[0], &want.Topics[0].Partitions[0]
		if p.CurrentLeaderEpoch != q.CurrentLeaderEpoch || p.FetchOffset != q.FetchOffset {
			continue
		}
		// Unlike Kafka, the observer does not long-poll in its first fetch, so ignore the fields that control waiting.
		p.HighWatermark, got.MaxWaitMillis = q.HighWatermark, want.MaxWaitMillis
		p.ReplicaDirectoryID = q.ReplicaDirectoryID
		if !bytes.Equal(want.AppendTo(nil), got.AppendTo(nil)) {
			t.Errorf("Apache Kafka's broker sends\n%+v, but the observer sent\n%+v", want, got)
		}
		respFrame := binary.BigEndian.AppendUint32(nil, uint32(len(exchange[1])))
		respFrame = binary.BigEndian.AppendUint32(respFrame, uint32(h.CorrelationID))
		_, err = conn.Write(append(respFrame, exchange[1][4:]...))
		return err
	}
	t.Errorf("no recorded request matches %+v", got.Topics[0].Partitions[0])
	return io.EOF
}

func fetchOf(t *testing.T, h protocol.Header, body []byte) *kmsg.FetchRequest {
	req, err := protocol.Decode(h, body)
	if err != nil {
		t.Error(err)
		return kmsg.NewPtrFetchRequest()
	}
	return req.(*kmsg.FetchRequest)
}

// The test replays recorded traffic between an Apache Kafka broker and a controller.
func TestFetchRequestsMatchApacheKafka(t *testing.T) {
	text, err := os.ReadFile("testdata/apache-kafka-broker.txt")
	if err != nil {
		t.Fatal(err)
	}
	var frames [][]byte
	for line := range strings.Lines(string(text)) {
		if frame, err := hex.DecodeString(strings.TrimSpace(line)); err == nil && len(frame) > 0 {
			frames = append(frames, frame)
		}
	}
	var exchanges [][2][]byte
	for i := 0; i < len(frames); i += 2 {
		exchanges = append(exchanges, [2][]byte{frames[i], frames[i+1]})
	}
	bubble.Test(t, func(t *testing.T) {
		network := simnet.New()
		l, err := network.Host("localhost").Listen(t.Context(), "tcp", ":52301")
		if err != nil {
			t.Fatal(err)
		}
		fsys := memfs.New()
		if err := fsys.MkdirAll("/data", 0o755); err != nil {
			t.Fatal(err)
		}
		x, err := Open(Options{
			FS:        fsys,
			Dir:       "/data",
			NodeID:    7,
			ClusterID: "MoldauWireCapture00001",
			Listener:  "CONTROLLER",
			Bootstrap: []string{"localhost:52301"},
			Dial:      network.Host("localhost").DialContext,
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- x.Run(ctx) }()
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				go func() {
					for replayExchange(t, conn, exchanges) == nil {
					}
					_ = conn.Close()
				}()
			}
		}()
		if err := x.Metadata.WaitOffset(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
		image := x.Metadata.Image()
		b := image.Broker(7)
		if b == nil || b.Fenced || b.Epoch != 4 || image.MetadataVersion() != metadata.NewestMetadataVersion {
			t.Errorf("metadata.version %v, broker %+v", image.MetadataVersion(), b)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if err := x.Close(); err != nil {
			t.Error(err)
		}
		_ = l.Close()
		synctest.Wait()
	})
}

func TestObserverWithFullDiskFollowsNewLeaderOnceSpaceIsFreed(t *testing.T) {
	run(t, func(t *testing.T, c *testCluster) {
		o, disk := c.options(), faultfs.New(c.fs)
		o.FS = disk
		c.write("a")
		x := c.observe(o)
		defer x.stop()
		x.expect("a")
		full := disk.Inject(faultfs.Fault{
			Path:  partitionDir + "/" + quorum.StateFile + "*",
			Kinds: []faultfs.Kind{faultfs.Write},
			Err:   syscall.ENOSPC,
		})
		end := x.log.LogEndOffset()
		c.elect(2, end)
		c.write("b")
		time.Sleep(time.Minute)
		if x.log.LogEndOffset() != end {
			t.Error("records were appended before their epoch was persisted")
		}
		full.Remove()
		x.expect("a", "b")
	})
}
