package moldautest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/moldautest"
)

// This example tests a service that writes a bill for each order. In all examples, t is the test's *testing.T.
func Example() {
	// runBilling stands for the code under test. It uses a franz-go client with the default settings.
	runBilling := func(ctx context.Context, brokers []string) {
		cl, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics("orders"))
		if err != nil {
			panic(err)
		}
		defer cl.Close()
		for ctx.Err() == nil {
			for _, order := range cl.PollFetches(ctx).Records() {
				cl.ProduceSync(ctx, &kgo.Record{Topic: "bills", Value: fmt.Appendf(nil, `{"bill": %q}`, order.Value)})
			}
		}
	}

	b := moldautest.Start(t, moldautest.WithTopic("orders", 3), moldautest.WithTopic("bills", 1))
	go runBilling(t.Context(), b.Addrs())
	b.Produce("orders", "one beer")
	b.WantRecords("bills", `{"bill": "one beer"}`)
	// Output:
}

// A client that takes a slice of addresses connects to a cluster with Addrs.
func ExampleCluster_Addrs() {
	c := moldautest.StartCluster(t, 3)
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	fmt.Println(len(c.Addrs()), cl.Ping(t.Context()))
	// Output: 3 <nil>
}

// This example starts a broker with a topic and uses it with franz-go. Any Kafka client works.
func ExampleStart() {
	b := moldautest.Start(t, moldautest.WithTopic("orders", 3))

	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.ConsumeTopics("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	err = cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("one beer")}).FirstErr()
	if err != nil {
		t.Fatal(err)
	}
	for _, record := range cl.PollFetches(t.Context()).Records() {
		fmt.Printf("%s\n", record.Value)
	}
	// Output: one beer
}

// This example kills the leader of a partition. Another broker takes over with all acknowledged records, and clients
// continue. The old leader later rejoins.
func ExampleStartCluster() {
	c := moldautest.StartCluster(t, 3, moldautest.WithTopic("orders", 1, "min.insync.replicas=2"))
	c.Produce("orders", "one beer")

	leader := c.Leader("orders", 0)
	leader.Kill()
	c.Produce("orders", "dinner")
	fmt.Println("the leader has changed:", c.Leader("orders", 0) != leader)

	leader.Start()
	c.WantRecords("orders", "one beer", "dinner")
	// Output: the leader has changed: true
}

// WantRecords waits for the records of a topic. It ignores the formatting of JSON values.
func ExampleBroker_WantRecords() {
	b := moldautest.Start(t)
	b.Produce("bills", `{"item": "one beer", "amount": 45}`)
	b.WantRecords("bills", `{"amount":45,"item":"one beer"}`)
	// Output:
}

// Records returns whole records, so that a test can check keys, headers and timestamps.
func ExampleBroker_Records() {
	b := moldautest.Start(t, moldautest.WithTopic("orders", 3))
	cl := b.Client(kgo.DefaultProduceTopic("orders"))
	cl.ProduceSync(t.Context(), &kgo.Record{
		Key:     []byte("anna"),
		Value:   []byte("one beer"),
		Headers: []kgo.RecordHeader{{Key: "table", Value: []byte("7")}},
	})
	for _, r := range b.Records("orders", 1) {
		fmt.Printf("%s at %s %s: %s\n", r.Key, r.Headers[0].Key, r.Headers[0].Value, r.Value)
	}
	// Output: anna at table 7: one beer
}

// Brokers and topics are configured with Kafka's configuration property names.
func ExampleWithConfig() {
	b := moldautest.Start(t,
		moldautest.WithConfig("auto.create.topics.enable=false", "message.max.bytes=1000"),
		moldautest.WithTopic("sensors", 1, "retention.ms=60000"))

	cl := b.Client(kgo.DefaultProduceTopic("sensors"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	err := cl.ProduceSync(t.Context(), &kgo.Record{Key: []byte("attic"), Value: make([]byte, 2000)}).FirstErr()
	fmt.Println(errors.Is(err, kerr.MessageTooLarge))
	// Output: true
}

// The first two produce requests fail, so the client has to retry.
func ExampleBroker_Inject() {
	b := moldautest.Start(t, moldautest.WithTopic("orders", 1))
	fault := b.Inject(moldautest.Fault{Error: "NOT_ENOUGH_REPLICAS", Times: 2}, "Produce")

	cl := b.Client(kgo.DefaultProduceTopic("orders"))
	err := cl.ProduceSync(t.Context(), kgo.StringRecord("one beer")).FirstErr()
	fmt.Println(err, "after", fault.Hits(), "failures")
	// Output: <nil> after 2 failures
}

// The broker writes the first record but drops the response. The idempotent producer sends the record again, and the
// topic contains it only once.
func ExampleBroker_Inject_dropResponse() {
	b := moldautest.Start(t, moldautest.WithTopic("orders", 1))
	b.Inject(moldautest.Fault{DropResponse: true, Times: 1}, "Produce")

	cl := b.Client(kgo.DefaultProduceTopic("orders"), kgo.ConsumeTopics("orders"))
	for _, order := range []string{"one beer", "the bill"} {
		if err := cl.ProduceSync(t.Context(), kgo.StringRecord(order)).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for orders := 0; orders < 2; {
		for _, record := range cl.PollFetches(t.Context()).Records() {
			fmt.Printf("%d: %s\n", record.Offset, record.Value)
			orders++
		}
	}
	// Output:
	// 0: one beer
	// 1: the bill
}

// With flush.messages=1, the broker calls fsync before it acknowledges a record, so the record survives a power
// failure.
func ExampleBroker_PowerFailure() {
	b := moldautest.Start(t, moldautest.WithTopic("payments", 1, "flush.messages=1"))
	cl := b.Client(kgo.DefaultProduceTopic("payments"), kgo.ConsumeTopics("payments"))
	if err := cl.ProduceSync(t.Context(), kgo.StringRecord("100 crowns")).FirstErr(); err != nil {
		t.Fatal(err)
	}

	b.PowerFailure()
	b.Start()

	for _, record := range cl.PollFetches(t.Context()).Records() {
		fmt.Printf("%s\n", record.Value)
	}
	// Output: 100 crowns
}

// In a testing/synctest bubble, a day passes in a fraction of a second. A record with a retention of one hour is gone
// the next day.
func ExampleWithVirtualNetwork() {
	_ = func(t *testing.T) { // In real code, the following lines are the body of your test function.
		synctest.Test(t, func(t *testing.T) {
			b := moldautest.Start(t, moldautest.WithVirtualNetwork(),
				moldautest.WithTopic("codes", 1, "retention.ms=3600000"))
			cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.Dialer(b.DialContext), kgo.ConsumeTopics("codes"))
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			cl.ProduceSync(t.Context(), &kgo.Record{Topic: "codes", Value: []byte("1234")})

			time.Sleep(24 * time.Hour)

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if records := cl.PollFetches(ctx).Records(); len(records) > 0 {
				t.Errorf("%s is still there", records[0].Value)
			}
		})
	}
}
