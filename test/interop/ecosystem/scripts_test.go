//go:build e2e

package ecosystem

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// streams counts words while they come. Each instance begins without local state.
func streams(s stage, protocol string) {
	countWords(s, protocol, func(counts *counter) {
		survive(counts, protocol+"-store-changelog", func() func() { return s.java("Count", s.Addr(), s.TempDir(), protocol, protocol) })
	})
}

// handover has a second instance join a streams group with standbys and warm-ups. Then the coordinator
// is killed under both, and then the first instance.
func handover(s stage) {
	const name = "handover"
	cl := s.client()
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "streams.num.standby.replicas", Value: new("1")}, {Name: "streams.num.warmup.replicas", Value: new("1")},
		},
	}}}).RequestWith(s.Context(), cl)
	s.must(err)
	s.must(kerr.ErrorForCode(resp.Resources[0].ErrorCode))
	warmedUp := false
	// await takes, for each member, how many active, standby and warm-up tasks it has.
	await := func(want ...[3]int) {
		s.eventually(func(ctx context.Context) error {
			coordinator := kadm.NewClient(cl).FindGroupCoordinators(ctx, name)[name].NodeID
			resp, err := (&kmsg.StreamsGroupDescribeRequest{Groups: []string{name}}).RequestWith(ctx, cl.Broker(int(coordinator)))
			if err != nil {
				return err
			}
			got := make([][3]int, len(resp.Groups[0].Members))
			for i, m := range resp.Groups[0].Members {
				for role, list := range [][]kmsg.TaskIDs{m.Assignment.ActiveTasks, m.Assignment.StandbyTasks, m.Assignment.WarmupTasks} {
					for _, ids := range list {
						got[i][role] += len(ids.Partitions)
					}
				}
				warmedUp = warmedUp || len(m.Assignment.WarmupTasks) > 0
			}
			if resp.Groups[0].State != "Stable" || !slices.Equal(got, want) {
				return fmt.Errorf("tasks are %v, not %v: %+v", got, want, resp.Groups[0])
			}
			s.Logf("tasks in epoch %d: %v", resp.Groups[0].Epoch, got)
			return nil
		})
	}
	countWords(s, name, func(counts *counter) {
		kill := s.java("Count", s.Addr(), s.TempDir(), name, "streams")
		counts.await(200)
		await([3]int{4})
		s.java("Count", s.Addr(), s.TempDir(), name, "streams")
		await([3]int{2, 1}, [3]int{2, 1})
		if warmedUp != (s.kind == "moldau") { // Apache Kafka has only the setting.
			s.Errorf("a warm-up task was seen: %v", warmedUp)
		}
		s.restartBroker()
		counts.await(counts.awaitOpen() + 200)
		await([3]int{2, 1}, [3]int{2, 1})
		kill()
		await([3]int{4})
	})
}

// joins has the broker work out the internal topics of an application that needs all kinds of them.
func joins(s stage) {
	s.createTopics("joins-left", "joins-global", "joins-out")
	cl := s.client()
	admin := kadm.NewClient(cl)
	_, err := admin.CreateTopic(s.Context(), 3, 1, nil, "joins-wide")
	s.must(err)
	for _, topic := range []string{"joins-global", "joins-wide", "joins-left"} {
		s.must(cl.ProduceSync(s.Context(), &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte("k")}).FirstErr())
	}
	s.java("Joins", s.Addr(), s.TempDir())
	s.counter("joins-out").await(4)
	topics, err := admin.ListTopics(s.Context())
	s.must(err)
	for name, want := range map[string]int{
		"rekeyed-repartition": 3, "fixed-repartition": 1, "days-changelog": 1, "rows-changelog": 2,
		"foreign-subscription-registration-topic": 3, "foreign-subscription-store-changelog": 3, "foreign-subscription-response-topic": 2,
	} {
		if got := len(topics["joins-"+name].Partitions); got != want {
			s.Errorf("%s has %d partitions, want %d; there are %v", name, got, want, topics.Names())
		}
	}
}

// countWords sends words to the application of that name while something happens to it, and sees each counted once.
func countWords(s stage, name string, meanwhile func(counts *counter)) {
	s.createTopics(name+"-words", name+"-counts")
	producer, counts := s.client(kgo.DefaultProduceTopic(name+"-words")), s.counter(name+"-counts")
	sending, stop := context.WithCancel(s.Context())
	defer stop()
	sent := make(chan int, 1)
	go func() {
		n := 0
		for ; sending.Err() == nil && producer.ProduceSync(s.Context(), kgo.KeyStringRecord(fmt.Sprint(n), fmt.Sprint("word", n%17))).FirstErr() == nil; n++ {
			time.Sleep(20 * time.Millisecond)
		}
		sent <- n
	}()
	meanwhile(counts)
	stop()
	total := <-sent
	counts.await(total)
	for i := range 17 {
		if got, want := counts.last[fmt.Sprint("word", i)], (total+16-i)/17; got != want {
			s.Errorf("word %d was sent %d times, and counted %d times", i, want, got)
		}
	}
	s.Logf("%d words were counted once each", total)
}

// survive kills an application within a transaction, once the topic of its state is compacted, and
// the broker with it. Its successor has to go on where the last commit was.
func survive(output *counter, state string, start func() (kill func())) {
	kill := start()
	output.await(200)
	output.eventually(func(ctx context.Context) error { return output.cleaned(ctx, state) })
	written := output.awaitOpen()
	kill()
	output.restartBroker()
	start()
	output.await(written + 200)
}

// connect has a worker in distributed mode run a source.
func connect(s stage) {
	s.createTopics("numbers")
	const converter = "org.apache.kafka.connect.storage.StringConverter"
	address, numbers, created := s.freeAddress(), s.counter("numbers"), false
	properties := s.file("bootstrap.servers="+s.Addr(), "group.id=connect", "listeners=http://"+address, "exactly.once.source.support=enabled",
		"key.converter="+converter, "value.converter="+converter, "scheduled.rebalance.max.delay.ms=0", "plugin.discovery=only_scan",
		"config.storage.topic=connect-configs", "config.storage.replication.factor=1",
		"offset.storage.topic=connect-offsets", "offset.storage.replication.factor=1", "offset.storage.partitions=2",
		"status.storage.topic=connect-status", "status.storage.replication.factor=1", "status.storage.partitions=2")
	survive(numbers, "connect-offsets", func() func() {
		kill := s.java("org.apache.kafka.connect.cli.ConnectDistributed", properties)
		if !created {
			s.call("PUT", address+"/connectors/numbers/config",
				`{"connector.class": "Numbers", "exactly.once.support": "required", "transaction.boundary": "interval", "transaction.boundary.interval.ms": "1000"}`)
		}
		created = true
		return kill
	})
	s.Logf("%d numbers came once each", numbers.total)
}

// schemaRegistry must know the same from its compacted topic as from all that it wrote.
func schemaRegistry(s stage) {
	if *registry == "" {
		s.Skip("no -registry is given")
	}
	address := s.freeAddress()
	_, port, _ := net.SplitHostPort(address)
	kill := s.launch(*registry, s.Addr(), port)
	for _, subject := range []string{"gone", "hidden", "kept"} {
		for version := range 3 {
			schema := fmt.Sprintf(`{"type": "record", "name": %q, "fields": [{"name": "f%d", "type": "int", "default": 0}]}`, subject, version)
			s.call("POST", address+"/subjects/"+subject+"/versions", fmt.Sprintf(`{"schema": %q}`, schema))
		}
	}
	for _, path := range []string{"gone", "gone?permanent=true", "hidden", "kept/versions/2"} {
		s.call("DELETE", address+"/subjects/"+path, "")
	}
	s.eventually(func(ctx context.Context) error {
		s.call("PUT", address+"/config/kept", `{"compatibility": "FULL"}`) // It rolls the segment, too.
		return s.cleaned(ctx, "_schemas")
	})
	state := func() (all string) {
		for _, path := range []string{"/subjects", "/subjects/kept/versions", "/subjects/kept/versions/latest", "/schemas/ids/5", "/config/kept"} {
			all += s.call("GET", address+path, "") + "\n"
		}
		return all
	}
	before := state()
	kill()
	s.restartBroker()
	s.launch(*registry, s.Addr(), port)
	id := s.call("POST", address+"/subjects/new/versions", `{"schema": "\"int\""}`) // To write it must have read all.
	s.call("DELETE", address+"/subjects/new", "")
	if after := state(); after != before {
		s.Errorf("the registry knew\n%sand knows\n%s", before, after)
	}
	s.Logf("the next schema got %s, and it knows\n%s", id, before)
}
