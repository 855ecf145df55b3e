//go:build e2e

package cluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
)

// requestTimeout is how long clients wait for an unresponsive node.
const requestTimeout = 3 * time.Second

// client combines an idempotent producer, with acks=all and unlimited retries, and a consumer that reads all topics in
// its own group. It reports every acknowledgement and every consumed record to its tracker.
type client interface {
	produce(ticket int64, r *kgo.Record)
	close()
}

var libraries = []struct {
	name string
	// window is the maximum number of unacknowledged records per partition.
	window int64
	start  func(*cluster, *tracker) client
}{
	{"franz-go", 200, func(c *cluster, w *tracker) client {
		return consume(c.connectLibrary(
			kgo.WithLogger(kgo.BasicLogger(newLog(c.t, w.name), kgo.LogLevelInfo, func() string {
				return time.Now().Format("15:04:05.000 ")
			})),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
			kgo.StopProducerOnDataLossDetected(),
			kgo.ConsumerGroup(w.name), kgo.ConsumeTopics(topicNames()...), kgo.HeartbeatInterval(time.Second),
			kgo.SessionTimeout(2*requestTimeout), kgo.RebalanceTimeout(2*requestTimeout),
		), w)
	}},
	// librdkafka may have only one unacknowledged record per partition. If a batch is rejected and the next batch is
	// therefore out of order, librdkafka bumps the producer epoch for all partitions and resends the unacknowledged
	// records. No broker can detect those records as duplicates.
	{"librdkafka", 1, func(c *cluster, w *tracker) client {
		return startProgram(c, w, filepath.Join(*clients, "python/bin/python"), "testdata/client.py")
	}},
	{"Java", 200, func(c *cluster, w *tracker) client {
		return startProgram(c, w, "java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
			"-cp", filepath.Join(*clients, "java/*"), "testdata/Client.java")
	}},
}

func topicNames() []string { return slices.Sorted(maps.Keys(topics)) }

func (c *cluster) connect(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(slices.Concat([]kgo.Opt{
		kgo.SeedBrokers(c.bootstrap()...), kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.DialTimeout(requestTimeout / 2), kgo.RequestTimeoutOverhead(requestTimeout / 2),
		kgo.ProduceRequestTimeout(requestTimeout / 2),
	}, c.secured.options, opts)...)
	must.OK(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

// connectLibrary is like connect, but uses the default timeouts in a cluster with isProduction.
func (c *cluster) connectLibrary(opts ...kgo.Opt) *kgo.Client {
	if !c.isProduction {
		return c.connect(opts...)
	}
	cl := must.Get(kgo.NewClient(append(opts, kgo.SeedBrokers(c.bootstrap()...))...))(c.t)
	c.t.Cleanup(cl.Close)
	return cl
}

// franz is a franz-go client that runs in the test process.
type franz struct {
	cl      *kgo.Client
	w       *tracker
	polling sync.WaitGroup
}

func consume(cl *kgo.Client, w *tracker) *franz {
	f := &franz{cl: cl, w: w}
	f.polling.Go(func() {
		for {
			fetches := cl.PollFetches(context.Background())
			if fetches.IsClientClosed() {
				return
			}
			fetches.EachError(func(_ string, _ int32, err error) {
				if loss, ok := errors.AsType[*kgo.ErrDataLoss](err); ok {
					w.check(loss)
				}
			})
			fetches.EachRecord(w.delivered)
		}
	})
	return f
}

func (f *franz) produce(ticket int64, r *kgo.Record) {
	f.cl.Produce(context.Background(), r, func(r *kgo.Record, err error) {
		if err == nil {
			f.w.acknowledged(ticket, r.Offset)
		} else if !errors.Is(err, kgo.ErrClientClosed) {
			f.w.check(err)
		}
	})
}

func (f *franz) close() {
	f.cl.Close()
	f.polling.Wait()
}

// program is a client written in another language that runs as a child process. Its arguments are the bootstrap
// servers, requestTimeout in milliseconds or 0 for the library's defaults, and the topics. It reads lines of the first
// form below and writes lines of the other two forms. Any other output is an error.
//
//	TICKET RECORD
//	acked TICKET OFFSET
//	read OFFSET RECORD
//
// A RECORD is TOPIC PARTITION KEY NAME=HEADER VALUE, with "-" for a missing key or header. Only VALUE may contain
// spaces.
type program struct {
	input     io.Writer
	kill      context.CancelFunc
	listening sync.WaitGroup
}

func startProgram(c *cluster, w *tracker, name string, args ...string) *program {
	ctx, kill := context.WithCancel(c.t.Context())
	timeout := fmt.Sprint(requestTimeout.Milliseconds())
	if c.isProduction {
		timeout = "0"
	}
	args = slices.Concat(args, []string{strings.Join(c.bootstrap(), ","), timeout}, topicNames())
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(cmd.Environ(), c.secured.environ...)
	cmd.Stderr = newLog(c.t, w.name)
	input, err := cmd.StdinPipe()
	must.OK(c.t, err)
	output, err := cmd.StdoutPipe()
	must.OK(c.t, err)
	must.OK(c.t, cmd.Start())
	p := &program{input: input, kill: kill}
	p.listening.Go(func() {
		for lines := bufio.NewScanner(output); lines.Scan() && ctx.Err() == nil; {
			w.check(handleLine(w, lines.Text()))
		}
		_ = cmd.Wait()
		if ctx.Err() == nil {
			w.check(fmt.Errorf("the client exited unexpectedly: %v", cmd.ProcessState))
		}
	})
	return p
}

func (p *program) produce(ticket int64, r *kgo.Record) {
	key, header := "-", "-"
	if r.Key != nil {
		key = string(r.Key)
	}
	for _, h := range r.Headers {
		header = h.Key + "=" + string(h.Value)
	}
	fmt.Fprintln(p.input, ticket, r.Topic, r.Partition, key, header, string(r.Value))
}

func (p *program) close() {
	p.kill()
	p.listening.Wait()
}

// handleLine parses an output line of a client program and reports it to the tracker.
func handleLine(w *tracker, line string) error {
	var ticket, offset int64
	if _, err := fmt.Sscanf(line, "acked %d %d", &ticket, &offset); err == nil {
		w.acknowledged(ticket, offset)
		return nil
	}
	var r kgo.Record
	var key, header string
	if _, err := fmt.Sscanf(line, "read %d %s %d %s %s", &r.Offset, &r.Topic, &r.Partition, &key, &header); err != nil {
		return errors.New(line)
	}
	if key != "-" {
		r.Key = []byte(key)
	}
	if name, value, ok := strings.Cut(header, "="); ok {
		r.Headers = []kgo.RecordHeader{{Key: name, Value: []byte(value)}}
	}
	r.Value = []byte(strings.SplitN(line, " ", 7)[6])
	w.delivered(&r)
	return nil
}
