package ecosystem

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// streams counts words while they come. Each instance begins without local state.
func streams(s stage) {
	s.createTopics("words", "counts")
	producer, counts := s.client(kgo.DefaultProduceTopic("words")), s.counter("counts")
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
	survive(counts, "count-store-changelog", func() func() { return s.java("Count", s.Addr(), s.TempDir()) })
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
