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
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

func TestFollowsWhatIsCommitted(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.maxBytes = 150 // Answers end within a batch.
		x := w.observe(w.options())
		defer x.stop()
		began := time.Now()
		if err := x.WaitCaughtUp(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > 20*time.Millisecond {
			t.Errorf("a new broker waited for %v", took)
		}
		w.append(config("a"))
		w.append(config("b"))
		time.Sleep(time.Second)
		x.expect()
		if x.LogEndOffset() != 6 {
			t.Errorf("the log ends at %d: what is not committed yet is fetched all the same", x.LogEndOffset())
		}
		w.commit()
		began = time.Now()
		x.expect("a", "b")
		if took := time.Since(began); took > 0 {
			t.Errorf("a change took %v", took)
		}
		if leader, epoch := x.Leader(); leader != 1 || epoch != 1 || x.KRaftVersion() != 1 || len(x.Voters()) != 3 || x.Trouble() != nil {
			t.Errorf("leader %d of epoch %d, kraft.version %d, %d voters, %v", leader, epoch, x.KRaftVersion(), len(x.Voters()), x.Trouble())
		}
	})
}

func TestGoesOnFromItsOwnFiles(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		x := w.observe(w.options())
		w.write("a")
		x.expect("a")
		x.stop()
		w.write("b")
		w.questions()
		x = w.observe(w.options())
		x.expect("a", "b")
		for _, q := range w.questions() {
			if at := q.Topics[0].Partitions[0].FetchOffset; at < 5 {
				t.Errorf("offset %d is fetched again", at)
			}
		}
		x.stop()

		// Away for so long that the log is gone, twice: from scratch, and from a snapshot.
		for _, topic := range []string{"c", "d"} {
			w.write(topic)
			w.compact()
			w.write(topic + "2")
			x = w.observe(w.options())
			if topic == "c" {
				x.expect("a", "b", "c", "c2")
			} else {
				x.expect("a", "b", "c", "c2", "d", "d2")
			}
			if newest := x.Snapshots.Newest(); newest.ID != w.snapshot {
				t.Errorf("it goes on from the snapshot %+v", newest)
			}
			x.stop()
		}
	})
}

// TestNothingNewIsToldAtOnce starts a broker that has all there is, by a snapshot: it must not
// wait for news to learn that there are none.
func TestNothingNewIsToldAtOnce(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.write("a")
		w.compact()
		for range 2 {
			x := w.observe(w.options())
			began := time.Now()
			if err := x.WaitCaughtUp(t.Context()); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took > 20*time.Millisecond {
				t.Errorf("it waited for %v", took)
			}
			x.expect("a")
			x.stop()
		}
	})
}

// TestOwnSnapshots lets the broker write snapshots itself, and start from them.
func TestOwnSnapshots(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		o := w.options()
		o.SnapshotBytes = 500
		x := w.observe(o)
		for _, topic := range strings.Split("abcdefghij", "") {
			w.write(topic)
			x.expect(strings.Split("abcdefghij"[:strings.Index("abcdefghij", topic)+1], "")...)
			synctest.Wait() // A snapshot that is being written puts off the next one.
		}
		newest := x.Snapshots.Newest()
		x.stop()
		// The first batch is the control batch, and one record is in each of the others.
		if newest.Offset < 8 || len(newest.Voters) != 3 {
			t.Fatalf("the newest snapshot is %+v", newest)
		}
		for id := range kafka.NodeID(3) {
			w.kill(id + 1)
		}
		y, err := Open(o)
		if err != nil {
			t.Fatal(err)
		}
		if y.Metadata.Image().Offset() != newest.Offset-1 {
			t.Errorf("it starts at offset %d", y.Metadata.Image().Offset())
		}
		if err := y.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestLeaderChange kills the leader; the others name it for two seconds. What it had not
// committed is dropped.
func TestLeaderChange(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		x := w.observe(w.options())
		defer x.stop()
		w.write("a")
		x.expect("a")
		w.append(config("lost"))
		time.Sleep(time.Second)
		w.kill(1)
		w.questions()
		time.Sleep(2 * time.Second)
		if n := len(w.questions()); n < 20 || n > 60 {
			t.Errorf("without a leader the others were asked %d times in 2 s", n)
		}
		if leader, _ := x.Leader(); leader != kafka.NoNode || x.Trouble() == nil {
			t.Errorf("leader %d, %v", leader, x.Trouble())
		}
		w.elect(3, 5)
		w.append(config("b"))
		elected := time.Now()
		for leader, _ := x.Leader(); leader != 3; leader, _ = x.Leader() {
			time.Sleep(time.Millisecond)
		}
		if took := time.Since(elected); took > 60*time.Millisecond {
			t.Errorf("the new leader was found after %v", took)
		}
		time.Sleep(time.Second)
		if end := x.HighWatermark(); end != 5 {
			t.Errorf("the high watermark is %d while the leader knows none", end)
		}
		w.commit()
		x.expect("a", "b")
		state, err := quorum.ReadState(w.fs, folder)
		if err != nil || state.Leader != 3 || state.Epoch != 2 {
			t.Errorf("quorum-state: %+v, %v", state, err)
		}
	})
}

func TestControllersThatHaveLostMetadataEndTheBroker(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		x := w.observe(w.options())
		w.write("a")
		w.write("b")
		x.expect("a", "b")
		w.elect(2, 5)
		w.write("c")
		err := <-x.done
		if err == nil || !strings.Contains(err.Error(), "agrees with this broker's only up to offset 5, but all up to 6 was committed") || !strings.Contains(err.Error(), folder) {
			t.Errorf("it ended with %v", err)
		}
		if err := x.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestSaysWhatIsInTheWay(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.kill(1)
		o := w.options()
		x := w.observe(o)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		err := x.WaitCaughtUp(ctx)
		if err == nil || !strings.Contains(err.Error(), "the controllers have no leader") {
			t.Errorf("without a leader: %v", err)
		}
		w.kill(2)
		w.kill(3)
		time.Sleep(10 * time.Second)
		const want = "cannot reach any controller: start them, or correct controller.quorum.bootstrap.servers ("
		if err := x.Trouble(); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "controller-2:9093: ") {
			t.Errorf("without any controller: %v", err)
		}
		x.stop()
		if n := strings.Count(w.logs.String(), "level=WARN"); n != 1 {
			t.Errorf("%d warnings in 20 s:\n%s", n, w.logs.String())
		}
	})
}

// recorded answers with what a controller answered to a broker of Apache Kafka, and checks
// that it is asked for the same.
func recorded(t *testing.T, conn net.Conn, exchanges [][2][]byte) error {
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
		// It asks for the high watermark in another way: not to wait for it the first time.
		p.HighWatermark, got.MaxWaitMillis = q.HighWatermark, want.MaxWaitMillis
		p.ReplicaDirectoryID = q.ReplicaDirectoryID
		if !bytes.Equal(want.AppendTo(nil), got.AppendTo(nil)) {
			t.Errorf("Apache Kafka's broker asks for\n%+v, not for\n%+v", want, got)
		}
		answer := binary.BigEndian.AppendUint32(nil, uint32(len(exchange[1])))
		answer = binary.BigEndian.AppendUint32(answer, uint32(h.CorrelationID))
		_, err = conn.Write(append(answer, exchange[1][4:]...))
		return err
	}
	t.Errorf("nobody has asked for %+v", got.Topics[0].Partitions[0])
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

// TestAsksLikeApacheKafka plays a broker's conversation with a controller.
func TestAsksLikeApacheKafka(t *testing.T) {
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
			FS: fsys, Dir: "/data", NodeID: 7, ClusterID: "MoldauWireCapture00001", Listener: "CONTROLLER", Bootstrap: []string{"localhost:52301"},
			Dial: network.Host("localhost").DialContext,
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
					for recorded(t, conn, exchanges) == nil {
					}
					_ = conn.Close()
				}()
			}
		}()
		if err := x.Metadata.WaitOffset(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
		image := x.Metadata.Image()
		if b := image.Broker(7); b == nil || b.Fenced || b.Epoch != 4 || image.MetadataVersion() != metadata.NewestMetadataVersion {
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

func TestElectionOnAFullDiskWaitsForSpace(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		o, disk := w.options(), faultfs.New(w.fs)
		o.FS = disk
		w.write("a")
		x := w.observe(o)
		defer x.stop()
		x.expect("a")
		full := disk.Inject(faultfs.Fault{Path: folder + "/" + quorum.StateFile + "*", Kinds: []faultfs.Kind{faultfs.Write}, Err: syscall.ENOSPC})
		end := x.log.LogEndOffset()
		w.elect(2, end)
		w.write("b")
		time.Sleep(time.Minute)
		if x.log.LogEndOffset() != end {
			t.Error("there are records of an epoch that is not on disk")
		}
		full.Remove()
		x.expect("a", "b")
	})
}
