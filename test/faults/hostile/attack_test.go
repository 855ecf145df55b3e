//go:build e2e

package hostile

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/compress"
)

// attacker runs all attacks. It runs in a separate process.
type attacker struct {
	addrs    []string
	nextSeed atomic.Uint64

	mu     sync.Mutex // mu guards counts.
	counts map[string]int64
}

// attack is one kind of attack, which runs on many connections at once.
type attack struct {
	name        string
	connections int
	// run performs the attack on one connection and returns the number of attempts that it made.
	run func(*attacker, context.Context, *rand.Rand, net.Conn) int64
}

// attacks lists all attacks, which run concurrently. Each attack reconnects when its connection is closed.
var attacks = []attack{
	{"random and corrupted requests", 6, (*attacker).sendRandomFrames},
	{"requests with giant arrays", 2, (*attacker).giantArrays},
	{"huge size prefixes without the announced data", 100, (*attacker).giantLengths},
	{"decompression bombs", 3, (*attacker).sendBombs},
	{"large fetches whose responses are never read", 40, (*attacker).neverRead},
	{"requests sent at one byte per second", 300, (*attacker).slowWrite},
	{"connections that stop in the middle of a request", 400, (*attacker).halfOpen},
	{"connections that are reset immediately", 2, (*attacker).reset},
	{"idle connections", 4100, (*attacker).stayIdle},
}

// selectedAttacks returns the attacks selected by the -only flag.
func selectedAttacks() []attack {
	return slices.DeleteFunc(slices.Clone(attacks), func(a attack) bool { return !strings.Contains(a.name, *only) })
}

// attackProcess is the main function of the attacking process. It prints the attack counts as JSON.
func attackProcess(addrs []string) int {
	// Lower the priority, so that the attacker does not simply starve the well-behaved client of CPU.
	_ = syscall.Setpriority(syscall.PRIO_PROCESS, 0, 10)
	a := &attacker{addrs: addrs, counts: map[string]int64{}}
	a.nextSeed.Store(*seed)
	bombs()
	fmt.Println()
	a.attackFor(*duration, selectedAttacks())
	// Give extra time to attacks that have not run yet, which can happen in a short run on a busy machine.
	for range 10 {
		a.attackFor(4*time.Second,
			slices.DeleteFunc(selectedAttacks(), func(kind attack) bool { return a.counts[kind.name] > 0 }))
	}
	if err := json.NewEncoder(os.Stdout).Encode(a.counts); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// attackFor runs the given attacks concurrently for the duration d. It returns immediately if there are none.
func (a *attacker) attackFor(d time.Duration, kinds []attack) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	var wg sync.WaitGroup
	for _, kind := range kinds {
		for range kind.connections {
			wg.Go(func() { a.keepAttacking(ctx, kind) })
		}
	}
	wg.Wait()
}

// keepAttacking runs an attack on one new connection after another until ctx is done.
func (a *attacker) keepAttacking(ctx context.Context, kind attack) {
	rng := rand.New(rand.NewPCG(a.nextSeed.Add(1), 0))
	for ctx.Err() == nil {
		conn, err := (&net.Dialer{
			Timeout: 10 * time.Second,
		}).DialContext(ctx, "tcp", a.addrs[a.pickListener(rng, kind)])
		if err != nil {
			sleep(ctx, 100*time.Millisecond)
			continue
		}
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		n := kind.run(a, ctx, rng, conn)
		stop()
		_ = conn.Close()
		a.mu.Lock()
		a.counts[kind.name] += n
		a.mu.Unlock()
	}
}

// pickListener returns the index of the listener to attack, which is sometimes the controller listener.
func (a *attacker) pickListener(rng *rand.Rand, kind attack) int {
	if kind.connections < 10 && rng.IntN(4) == 0 {
		return len(a.addrs) - 1
	}
	return 0
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// readResponse reads one response, waiting at most for the given time.
func readResponse(conn net.Conn, wait time.Duration) ([]byte, error) {
	_ = conn.SetReadDeadline(time.Now().Add(wait))
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil, err
	}
	body := make([]byte, min(binary.BigEndian.Uint32(size[:]), 64*mib))
	_, err := io.ReadFull(conn, body)
	return body, err
}

func (a *attacker) sendRandomFrames(ctx context.Context, rng *rand.Rand, conn net.Conn) (sent int64) {
	f := NewFrames(rng.Uint64())
	for ; sent < 50 && ctx.Err() == nil; sent++ {
		if _, err := conn.Write(f.Next()); err != nil {
			return sent
		}
		if _, err := readResponse(conn, 20*time.Millisecond); err != nil {
			// Abandon the connection if no response arrives within 20 ms. Either the broker has closed it, or the
			// request is a long poll.
			return sent + 1
		}
	}
	return sent
}

// giantArrays sends requests with very large arrays, or with an array length that far exceeds the actual data.
func (a *attacker) giantArrays(ctx context.Context, rng *rand.Rand, conn net.Conn) int64 {
	var frame []byte
	switch rng.IntN(5) {
	case 0:
		req := kmsg.NewPtrMetadataRequest()
		req.Version = 12
		req.Topics = make([]kmsg.MetadataRequestTopic, 200_000)
		for i := range req.Topics {
			req.Topics[i].Topic = kmsg.StringPtr(fmt.Sprint(i))
		}
		frame = Frame(req, 1)
	case 1:
		req := kmsg.NewPtrFetchRequest()
		req.Version = 16
		req.Topics = []kmsg.FetchRequestTopic{{
			TopicID:    [16]byte{1},
			Partitions: make([]kmsg.FetchRequestTopicPartition, 100_000),
		}}
		frame = Frame(req, 1)
	case 2:
		req := kmsg.NewPtrJoinGroupRequest()
		req.Version = 9
		req.Group = "victims"
		req.SessionTimeoutMillis = 10_000
		req.RebalanceTimeoutMillis = 1000
		req.ProtocolType = "consumer"
		req.Protocols = make([]kmsg.JoinGroupRequestProtocol, 50_000)
		for i := range req.Protocols {
			req.Protocols[i].Name = fmt.Sprint(i)
		}
		frame = Frame(req, 1)
	case 3:
		req := kmsg.NewPtrListOffsetsRequest()
		req.Version = 7
		req.Topics = make([]kmsg.ListOffsetsRequestTopic, 100)
		for i := range req.Topics {
			req.Topics[i] = kmsg.ListOffsetsRequestTopic{
				Topic:      "victim",
				Partitions: make([]kmsg.ListOffsetsRequestTopicPartition, 1000),
			}
		}
		frame = Frame(req, 1)
	case 4: // The request announces two billion elements but contains only a few bytes.
		req := kmsg.NewPtrMetadataRequest()
		req.Version = 8
		frame = Frame(req, 1)
		binary.BigEndian.PutUint32(frame[len(frame)-7:], math.MaxInt32)
	}
	if _, err := conn.Write(frame); err != nil {
		return 0
	}
	_, _ = readResponse(conn, 5*time.Second)
	return 1
}

// giantLengths announces a frame of about the maximum allowed size or larger, and sends almost none of it.
func (a *attacker) giantLengths(ctx context.Context, rng *rand.Rand, conn net.Conn) int64 {
	sizes := []uint32{
		maxRequestBytes, maxRequestBytes, maxRequestBytes - 1, maxRequestBytes + 1, math.MaxInt32, 1 << 31,
		math.MaxUint32,
	}
	frame := append(binary.BigEndian.AppendUint32(nil, sizes[rng.IntN(len(sizes))]), make([]byte, rng.IntN(2000))...)
	if _, err := conn.Write(frame); err != nil {
		return 0
	}
	// Wait for the broker to close the connection, which it does immediately or after a timeout.
	_, _ = readResponse(conn, time.Minute)
	sleep(ctx, 20*time.Millisecond)
	return 1
}

// bombs returns decompression bombs in several codecs. Some expand beyond the broker's request size limit, and others
// expand to 15 MiB, which is within it.
var bombs = sync.OnceValue(func() [][]byte {
	return [][]byte{
		Bomb(compress.Gzip, bombSize), Bomb(compress.Zstd, bombSize), Bomb(compress.LZ4, bombSize),
		Bomb(compress.Snappy, 15*mib), Bomb(compress.Gzip, 15*mib), Bomb(compress.Zstd, 15*mib),
	}
})

// sendBombs sends decompression bombs to a topic that stores batches unchanged or to a topic that recompresses them.
func (a *attacker) sendBombs(ctx context.Context, rng *rand.Rand, conn net.Conn) (sent int64) {
	for ; sent < 20 && ctx.Err() == nil; sent++ {
		req := kmsg.NewPtrProduceRequest()
		req.Version = 9
		req.Acks = -1
		req.TimeoutMillis = 10_000
		batch := bombs()[rng.IntN(len(bombs()))]
		req.Topics = []kmsg.ProduceRequestTopic{{
			Topic:      []string{"victim", "recompressed"}[rng.IntN(2)],
			Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}},
		}}
		if _, err := conn.Write(Frame(req, 1)); err != nil {
			return sent
		}
		if _, err := readResponse(conn, 20*time.Second); err != nil {
			return sent + 1
		}
	}
	return sent
}

// bigFetch returns a Fetch request for all of bigTopic.
func bigFetch() []byte {
	req := kmsg.NewPtrFetchRequest()
	req.Version = 11
	req.MaxBytes = 64 * mib
	req.SessionEpoch = -1
	req.MaxWaitMillis = 100
	req.Topics = []kmsg.FetchRequestTopic{{
		Topic:      bigTopic,
		Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 64 * mib, CurrentLeaderEpoch: -1}},
	}}
	return Frame(req, 1)
}

// neverRead sends Fetch requests without reading the responses, until the node stops accepting more. It then keeps the
// connection open for up to 40 seconds and reads only 100 bytes per second.
func (a *attacker) neverRead(ctx context.Context, rng *rand.Rand, conn net.Conn) (sent int64) {
	_ = conn.(*net.TCPConn).SetReadBuffer(8 << 10)
	frame := bigFetch()
	for ctx.Err() == nil {
		_ = conn.SetWriteDeadline(time.Now().Add(2 * time.Second))
		if _, err := conn.Write(frame); err != nil {
			break
		}
		sent++
	}
	until := time.Now().Add(time.Duration(rng.IntN(40)) * time.Second)
	for ctx.Err() == nil && time.Now().Before(until) {
		sleep(ctx, time.Second)
		_ = conn.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := conn.Read(make([]byte, 100)); err != nil {
			break
		}
	}
	return sent
}

// slowWrite sends a request at one byte per second.
func (a *attacker) slowWrite(ctx context.Context, rng *rand.Rand, conn net.Conn) int64 {
	frame := Frame(kmsg.NewPtrMetadataRequest(), 1)
	if rng.IntN(2) == 0 {
		frame = append(binary.BigEndian.AppendUint32(nil, maxRequestBytes), make([]byte, 100)...)
	}
	for i := range frame {
		if _, err := conn.Write(frame[i : i+1]); err != nil {
			break
		}
		sleep(ctx, time.Second)
	}
	return 1
}

// halfOpen sends part of a request and then stalls.
func (a *attacker) halfOpen(ctx context.Context, rng *rand.Rand, conn net.Conn) int64 {
	frame := NewFrames(rng.Uint64()).Next()
	if _, err := conn.Write(frame[:rng.IntN(len(frame))]); err != nil {
		return 0
	}
	_, _ = readResponse(conn, 40*time.Second)
	sleep(ctx, 100*time.Millisecond)
	return 1
}

// reset resets the connection while a request is in flight.
func (a *attacker) reset(ctx context.Context, rng *rand.Rand, conn net.Conn) int64 {
	_, _ = conn.Write(NewFrames(rng.Uint64()).Next())
	_ = conn.(*net.TCPConn).SetLinger(0)
	sleep(ctx, time.Duration(rng.IntN(3))*time.Millisecond)
	return 1
}

// stayIdle keeps a connection idle until the node closes it after connections.max.idle.ms.
func (a *attacker) stayIdle(ctx context.Context, _ *rand.Rand, conn net.Conn) int64 {
	_, _ = readResponse(conn, 2*time.Minute)
	sleep(ctx, 50*time.Millisecond)
	return 1
}

// bigTopic is the topic that large fetches read.
const bigTopic = "big"

// fillBigTopic writes more data than one fetch may return.
func fillBigTopic(ctx context.Context, cl *kgo.Client) error {
	var records []*kgo.Record
	for range 64 {
		records = append(records, &kgo.Record{Topic: bigTopic, Value: make([]byte, mib/2)})
	}
	return cl.ProduceSync(ctx, records...).FirstErr()
}
