package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/test/harness/apachekafka"
)

// These constants name the client libraries and their roles, in the code and in the result files.
const (
	franzGoLibrary    = "franz-go"
	javaLibrary       = "java"
	librdkafkaLibrary = "librdkafka"
	producerRole      = "producer"
	consumerRole      = "consumer"
)

const (
	// producedTopic receives the records of the measured producers. The measured consumers read clusterTopic.
	producedTopic = "produced"
	// tickInterval is the time between two records of a producer to one partition.
	tickInterval = 200 * time.Millisecond
)

// These are the client settings that docs/operations/failover.md recommends.
var (
	tunedFranzGo = []kgo.Opt{
		kgo.ProduceRequestTimeout(2 * time.Second), kgo.RequestTimeoutOverhead(time.Second),
		kgo.DialTimeout(time.Second), kgo.MetadataMinAge(500 * time.Millisecond), kgo.FetchMaxWait(time.Second),
	}
	tunedJava       = []string{"request.timeout.ms=3000", "socket.connection.setup.timeout.ms=3000"}
	tunedLibrdkafka = []string{"socket.timeout.ms=3000", "socket.connection.setup.timeout.ms=3000"}
)

// fleet runs the producers and consumers of all libraries. Each consumer is alone in its group.
//
// The fleet counts ticks. At each tick, every producer writes the tick's number to every partition of producedTopic,
// and the cluster's own client writes it to every partition of clusterTopic.
type fleet struct {
	progress *fleetProgress
	// senders has one function per library, which makes its producers write a tick.
	senders []func(tick int)
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// startFleet starts the clients. The caller must stop the fleet, even if there is an error.
func (s *suite) startFleet(ctx context.Context, c *testCluster) (*fleet, error) {
	o := s.options.frozen
	ctx, cancel := context.WithCancel(ctx)
	f := &fleet{progress: newFleetProgress(o.libraries, o.clients), cancel: cancel}
	for _, library := range o.libraries {
		if err := s.startLibrary(ctx, f, c, library); err != nil {
			return f, fmt.Errorf("start %s: %w", library, err)
		}
	}
	f.running.Go(func() {
		for pause.For(ctx, tickInterval) == nil {
			tick := f.progress.nextTick()
			for _, r := range tickRecords(clusterTopic, tick) {
				c.client.Produce(ctx, r, nil)
			}
			for _, send := range f.senders {
				send(tick)
			}
		}
	})
	return f, nil
}

func (f *fleet) stop() {
	f.cancel()
	f.running.Wait()
}

// tickRecords returns one record with the tick's number for each partition.
func tickRecords(topic string, tick int) []*kgo.Record {
	var records []*kgo.Record
	for p := range int32(clusterSize) {
		records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: []byte(strconv.Itoa(tick))})
	}
	return records
}

func (s *suite) startLibrary(ctx context.Context, f *fleet, c *testCluster, library string) error {
	o := s.options.frozen
	var addrs []string
	for _, b := range c.nodes {
		addrs = append(addrs, b.addr)
	}
	args := []string{
		strings.Join(addrs, ","), strconv.Itoa(o.clients), strconv.Itoa(clusterSize), producedTopic, clusterTopic,
	}
	var cmd *exec.Cmd
	var tuned []string
	switch library {
	case franzGoLibrary:
		return f.startFranzGo(ctx, c, o)
	case javaLibrary:
		install, err := apachekafka.Find()
		if err != nil {
			return err
		}
		cmd, tuned = install.Tool(ctx, "test/perf/testdata/FrozenClients.java", args...), tunedJava
	case librdkafkaLibrary:
		if _, err := os.Stat(o.python); err != nil {
			return fmt.Errorf("%w; run `test/interop/clients/run install python` first", err)
		}
		args = append([]string{"test/perf/testdata/frozen_clients.py"}, args...)
		cmd, tuned = exec.CommandContext(ctx, o.python, args...), tunedLibrdkafka
	}
	if o.tuned {
		cmd.Args = append(cmd.Args, tuned...)
	}
	return f.startProgram(library, cmd, filepath.Join(c.nodes[0].dir, library+".log"))
}

func (f *fleet) startFranzGo(ctx context.Context, c *testCluster, o frozenOptions) error {
	var options []kgo.Opt
	if o.tuned {
		options = tunedFranzGo
	}
	for index := range o.clients {
		report := func(role string, r *kgo.Record, err error) {
			tick, parseErr := strconv.Atoi(string(r.Value))
			if err = errors.Join(err, parseErr); err != nil {
				f.progress.fail(fmt.Errorf("%s: %w", franzGoLibrary, err))
				return
			}
			f.progress.observe(stream{clientKind{franzGoLibrary, role}, index, int(r.Partition)}, tick, time.Now())
		}
		producer, err := c.connect(options...)
		if err != nil {
			return err
		}
		f.running.Go(func() {
			<-ctx.Done()
			producer.Close()
		})
		f.senders = append(f.senders, func(tick int) {
			for _, r := range tickRecords(producedTopic, tick) {
				producer.Produce(ctx, r, func(r *kgo.Record, err error) { report(producerRole, r, err) })
			}
		})
		consumer, err := c.connect(append([]kgo.Opt{
			kgo.ConsumerGroup(fmt.Sprint(franzGoLibrary, "-", index)), kgo.ConsumeTopics(clusterTopic),
		}, options...)...)
		if err != nil {
			return err
		}
		f.running.Go(func() {
			defer consumer.Close()
			for ctx.Err() == nil { // The client retries after errors by itself.
				consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { report(consumerRole, r, nil) })
			}
		})
	}
	return nil
}

// startProgram starts the clients of a library in another language. The program's arguments are the bootstrap servers,
// the number of producers and of consumers, the number of partitions, the topic to write, the topic to read, and
// settings of the form NAME=VALUE. It reads one tick per line. For each record that is acknowledged or consumed, it
// writes the line "ROLE INDEX PARTITION TICK". It reports a failure as "error TEXT". Other output goes to the log file.
func (f *fleet) startProgram(library string, cmd *exec.Cmd, logPath string) error {
	log, err := os.Create(logPath)
	if err != nil {
		return err
	}
	cmd.Stderr = log
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	if err = errors.Join(inErr, outErr); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return errors.Join(err, log.Close())
	}
	// A write fails only if the program has exited, which the goroutine below reports.
	f.senders = append(f.senders, func(tick int) { _, _ = fmt.Fprintln(stdin, tick) })
	f.running.Go(func() {
		f.readReports(library, stdout, log)
		exit := errors.Join(errors.New("the program has exited"), cmd.Wait(), log.Close())
		text, _ := os.ReadFile(logPath) // The log only adds detail to the error.
		f.progress.fail(fmt.Errorf("%s: %w\n%s", library, exit, text))
	})
	return nil
}

func (f *fleet) readReports(library string, reports io.Reader, log io.Writer) {
	for lines := bufio.NewScanner(reports); lines.Scan(); {
		s := stream{clientKind: clientKind{library: library}}
		var tick int
		if _, err := fmt.Sscanf(lines.Text(), "%s %d %d %d", &s.role, &s.index, &s.partition, &tick); err == nil {
			f.progress.observe(s, tick, time.Now())
		} else if s.role == "error" {
			f.progress.fail(fmt.Errorf("%s: %s", library, lines.Text()))
		} else {
			_, _ = fmt.Fprintln(log, lines.Text())
		}
	}
}
