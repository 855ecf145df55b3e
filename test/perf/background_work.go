package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/client/loadgen"
	"moldau.dev/moldau/internal/kafka/record"
	process "moldau.dev/moldau/test/harness/moldau"
)

var errNoBacklog = errors.New("the work has used up its backlog, which is too small for this machine")

// measureQueries measures beside 50 SQL queries. Their rate is in records per second.
func (r *backgroundRun) measureQueries(ctx context.Context) error {
	const queries, keys, maxRate = 50, 10_000, 1_000_000
	return r.withTableNodeOn(ctx, r.options.brokerCore, nil, func(n *tableNode) error {
		q := &sqlRun{&streamsRun{r.suite, n, r.name, r.round}, process.NewSQL(n.httpAddr)}
		records := int(r.options.background.workTime().Seconds() * maxRate / queries)
		// The backlog comes last, because busy queries would slow down the creation of the others.
		err := errors.Join(createAssigned(ctx, n.broker, steadyTopic, []int32{1}), q.createInput(ctx, 1, 1))
		for i := 0; i < queries && err == nil; i++ {
			err = q.createQuery(ctx, i)
		}
		execute := func(statement string) error {
			_, err := q.sql.Execute(ctx, statement)
			return err
		}
		w := work{
			start: func() error {
				if err := execute("RESUME ALL;"); err != nil {
					return err
				}
				return q.awaitRunning(ctx, queries)
			},
			stop: func() error { return errors.Join(execute("PAUSE ALL;"), awaitIdle(ctx, n.broker)) },
			progress: func() (float64, error) {
				lag, err := q.busyLag(ctx)
				return -float64(lag), err
			},
		}
		if err != nil {
			return err
		}
		next := func(i int) (int, []byte) { return i % keys, sqlValue(i % 1000) }
		if err := errors.Join(w.stop(), q.appendTo(ctx, backlogInput, records, next), prepareMachine()); err != nil {
			return err
		}
		return r.compare(ctx, w, n.broker)
	})
}

// busyLag returns the total lag of the queries. It fails unless all of them are running and have a backlog.
func (r *sqlRun) busyLag(ctx context.Context) (total int, _ error) {
	rows, err := r.sql.Execute(ctx, "SHOW QUERIES;")
	for _, row := range rows {
		lag, _ := strconv.Atoi(row["Lag"])
		total += lag
		if lag == 0 || row["State"] != "RUNNING" {
			return 0, fmt.Errorf("a query is not busy: %v", row)
		}
	}
	return total, err
}

// awaitIdle waits until a node and its children together use less than a tenth of a CPU.
func awaitIdle(ctx context.Context, b *broker) error {
	const interval = 3 * pollInterval
	children, err := process.Children(ctx, b.pid())
	pids := []int{b.pid()}
	for pid := range children {
		pids = append(pids, pid)
	}
	for before := -1.0; err == nil; err = pause.For(ctx, interval) {
		now, err := cpuSeconds(pids...)
		if err != nil || now-before < interval.Seconds()/10 {
			return err
		}
		before = now
	}
	return err
}

// measureTableBacklog measures beside the conversion of a backlog to an Iceberg table. Its rate is in MB/s that the
// writer fetches. The writer commits every 15 seconds, so shorter turns include no commit.
func (r *backgroundRun) measureTableBacklog(ctx context.Context) error {
	const maxRate = 40e6
	return r.withTableNodeOn(ctx, r.options.brokerCore, nil, func(n *tableNode) error {
		if err := createAssigned(ctx, n.broker, steadyTopic, []int32{1}); err != nil {
			return err
		}
		size := int64(r.options.background.workTime().Seconds() * maxRate)
		if _, _, err := n.fillBacklog(ctx, size); err != nil {
			return err
		}
		return r.compare(ctx, work{
			start: func() error { return n.enableTable(ctx, backlogTopic) },
			stop:  func() error { return n.setTopic(ctx, backlogTopic, "iceberg.enable", "false") },
			progress: func() (float64, error) {
				fetched, err := n.fetchedBytes(ctx)
				if fetched >= float64(size) {
					return 0, errNoBacklog
				}
				return fetched / 1e6, err
			},
		}, n.broker)
	})
}

var bytesOutMetric = regexp.MustCompile(`(?m)^kafka_server_brokertopicmetrics_bytesout_total (\S+)$`)

// fetchedBytes returns the size of all records that the node has sent to consumers.
func (n *tableNode) fetchedBytes(ctx context.Context) (float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.httpAddr+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	resp, err := n.http.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	match := bytesOutMetric.FindSubmatch(text)
	if match == nil {
		return 0, errors.Join(err, fmt.Errorf("the metrics do not match %s", bytesOutMetric))
	}
	return strconv.ParseFloat(string(match[1]), 64)
}

// measureTierReader measures beside a consumer that reads from a slow S3 server. Its rate is in MB/s. The topic is
// larger than the broker's cache, so the consumer can read it again and again.
func (r *backgroundRun) measureTierReader(ctx context.Context) error {
	return r.withColdTier(ctx, "600MB", func(n *aivenNode) error {
		n.backend = append(n.backend, fmt.Sprint("moldau.store.cache.bytes=", 192<<20))
		if err := errors.Join(n.stop(ctx), n.startAndAwait(ctx, r.options.brokerCore)); err != nil {
			return err
		}
		if err := errors.Join(createAssigned(ctx, n.broker, steadyTopic, []int32{1}), prepareMachine()); err != nil {
			return err
		}
		conn, err := loadgen.Dial(ctx, n.addr)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		reader := &loopingReader{conn: conn}
		return r.compare(ctx, work{
			start: reader.start, stop: reader.stop,
			progress: func() (float64, error) { return float64(reader.size.Load()) / 1e6, nil },
		}, n.broker)
	})
}

// loopingReader reads coldTopic in fetches of 1 MiB, and starts again at its end. It does not decode the records.
type loopingReader struct {
	conn       *loadgen.Conn
	offset     int64
	size       atomic.Int64
	isStopping atomic.Bool
	running    errgroup.Group
}

func (l *loopingReader) start() error {
	l.isStopping.Store(false)
	l.running.Go(func() (err error) {
		for err == nil && !l.isStopping.Load() {
			err = l.fetch()
		}
		return err
	})
	return nil
}

func (l *loopingReader) stop() error {
	l.isStopping.Store(true)
	return l.running.Wait()
}

func (l *loopingReader) fetch() error {
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.FetchOffset, wanted.PartitionMaxBytes = l.offset, 1<<20
	req, resp := kmsg.NewFetchRequest(), kmsg.FetchResponse{}
	req.Version, req.MaxWaitMillis, req.MinBytes = 12, 500, 1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: coldTopic, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
	if err := l.conn.Do(&req, &resp); err != nil {
		return err
	}
	got := &resp.Topics[0].Partitions[0]
	for b, rest, err := record.Read(got.RecordBatches); err == nil; b, rest, err = record.Read(rest) {
		l.offset = int64(b.NextOffset()) % got.HighWatermark
		l.size.Add(int64(len(b)))
	}
	return kerr.ErrorForCode(got.ErrorCode)
}

// measureDrain measures beside the decommission of node 3. Node 2 leads its partitions and sends them to node 1. The
// producer writes to both of these nodes. The rate is in MB/s.
func (r *backgroundRun) measureDrain(ctx context.Context) (err error) {
	const topic, throttleKey, defaultRate = "drained", "moldau.balancer.throttle.bytes.per.second", 50 << 20
	nodes, err := r.startDrainCluster(ctx)
	defer func() { err = errors.Join(err, remove(nodes)) }()
	if err != nil {
		return err
	}
	first, leader := nodes[0], []int32{2, 3}
	if err := errors.Join(createAssigned(ctx, first, steadyTopic, []int32{1}, []int32{2}),
		createAssigned(ctx, first, topic, leader, leader, leader, leader)); err != nil {
		return err
	}
	size := int64((r.options.background.workTime() + 2*time.Second).Seconds() * defaultRate)
	if _, err := r.loadOn(ctx, nodes, anyCPU, "fill", -1,
		"produce", "-t", topic, "--bytes", fmt.Sprint(size), "--warmup", "0s"); err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(first.addr))
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	setRate := func(rate int) error {
		change := []kadm.AlterConfig{{Name: throttleKey, Value: new(fmt.Sprint(rate))}}
		altered, err := admin.AlterBrokerConfigs(ctx, change)
		if err != nil {
			return err
		}
		return altered[0].Err
	}
	if err := errors.Join(setRate(1), prepareMachine()); err != nil {
		return err
	}
	drain := exec.CommandContext(ctx, r.options.moldau,
		"cluster", "decommission", "3", "-y", "--no-wait", "-b", first.addr)
	if output, err := drain.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, output)
	}
	return r.compare(ctx, work{
		start: func() error { return setRate(defaultRate) },
		stop:  func() error { return setRate(1) },
		progress: func() (float64, error) {
			dirs, err := admin.DescribeBrokerLogDirs(ctx, 1, kadm.TopicsSet{topic: {0: {}, 1: {}, 2: {}, 3: {}}})
			if dirs.Size() >= size {
				return 0, errNoBacklog
			}
			return float64(dirs.Size()) / 1e6, err
		},
	}, nodes[:2]...)
}

// startDrainCluster starts three brokers, of which the first is also the controller. The caller must remove the nodes,
// also after an error.
func (r *backgroundRun) startDrainCluster(ctx context.Context) (nodes []*broker, _ error) {
	addrs, _, err := testport.Reserve(clusterSize + 1)
	if err != nil {
		return nil, err
	}
	controller := addrs[clusterSize]
	for i, addr := range addrs[:clusterSize] {
		properties := map[string]string{
			"node.id": fmt.Sprint(i + 1), "process.roles": "broker", "listeners": "PLAINTEXT://" + addr,
			"controller.quorum.voters": process.Voters([]string{controller}), "moldau.balancer.mode": "off",
		}
		if i == 0 {
			maps.Copy(properties, map[string]string{
				"process.roles": "broker,controller",
				"listeners":     "PLAINTEXT://" + addr + ",CONTROLLER://" + controller,
			})
		}
		b, err := r.installation.newNode(ctx, moldau, addr, properties)
		if err != nil {
			return nodes, err
		}
		nodes = append(nodes, b)
		if err := b.start(r.options.brokerCore); err != nil {
			return nodes, err
		}
	}
	return nodes, nodes[clusterSize-1].awaitReady(ctx)
}

// createAssigned creates a topic with one partition for each list of replicas, and waits until it has leaders. It
// retries while a broker has not registered yet.
func createAssigned(ctx context.Context, b *broker, name string, replicas ...[]int32) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.MetadataMinAge(pollInterval))
	if err != nil {
		return err
	}
	defer client.Close()
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for p, ids := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: ids})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	return b.retry(ctx, pollInterval, "the topic "+name, func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, client)
		if err != nil {
			return err
		}
		if code := resp.Topics[0].ErrorCode; code != 0 && code != kerr.TopicAlreadyExists.Code {
			return kerr.ErrorForCode(code)
		}
		ends, err := kadm.NewClient(client).ListEndOffsets(ctx, name)
		return errors.Join(err, ends.Error())
	})
}
