package records

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka"
)

var (
	franzGoSoftware    = network.ClientSoftware{Name: franzGo, Version: "1.22.5"}
	javaSoftware       = network.ClientSoftware{Name: javaClient, Version: "4.4.0"}
	librdkafkaSoftware = network.ClientSoftware{Name: "librdkafka", Version: "2.16.0"}
	otherSoftware      = network.ClientSoftware{Name: "sarama", Version: "2.10.0"}
)

// refreshFixture is a fixture with a Refresher and the topic "events". Its broker has the first of every two turns.
type refreshFixture struct{ *fixture }

func withRefresher(t *testing.T, name string, test func(t *testing.T, w refreshFixture)) {
	t.Helper()
	withFixture(t, name, func(t *testing.T, w *fixture) {
		w.handlers.Refresher = new(Refresher)
		w.apply(&metadata.RegisterBrokerRecord{BrokerID: 0, BrokerEpoch: 100, Fenced: true})
		w.create("events", []kafka.NodeID{self})
		test(t, refreshFixture{w})
	})
}

// identify stands in for the handlers of ApiVersions and Metadata. It changes the connection as they do.
func identify(r *network.Request) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version = r.Header.Version
	if r.Header.Key == int16(kmsg.Metadata) {
		r.Conn.RefreshedAt = time.Now()
	} else if req.ReadFrom(r.Body) == nil {
		r.Conn.SetSoftware(req.ClientSoftwareName, req.ClientSoftwareVersion)
	}
	r.Respond(network.Response{})
}

// notify sends a request to the function identify, and discards the empty response.
func (c *client) notify(req kmsg.Request) {
	c.send(req)
	_ = c.receive(&kmsg.MetadataResponse{})
}

func (w refreshFixture) dialAs(software network.ClientSoftware) *client {
	c := w.dial()
	c.notify(&kmsg.ApiVersionsRequest{
		Version: 3, ClientSoftwareName: software.Name, ClientSoftwareVersion: software.Version,
	})
	return c
}

func (w refreshFixture) fence() { w.handlers.Refresher.Begin(self, w.image) }

// isClosed reports whether the broker has closed the connection.
func (c *client) isClosed() bool {
	synctest.Wait()
	_ = c.conn.SetReadDeadline(time.Now())
	_, err := c.conn.Read(make([]byte, 1))
	timeout, ok := err.(interface{ Timeout() bool })
	return !ok || !timeout.Timeout()
}

// producingCloses produces a record, which must succeed, and reports whether the broker then closes the connection.
func (w refreshFixture) producingCloses(c *client) bool {
	w.t.Helper()
	resp := call[*kmsg.ProduceResponse](c, w.produce(newestProduce, -1, "events", batchOf(1, 10), 0))
	if code := resp.Topics[0].Partitions[0].ErrorCode; code != 0 {
		w.t.Fatalf("got error code %d", code)
	}
	return c.isClosed()
}

func TestProducerConnectionsAreClosedAfterAFailover(t *testing.T) {
	for software, want := range map[network.ClientSoftware][]time.Duration{
		franzGoSoftware:    {0},
		librdkafkaSoftware: {0, 2 * turnInterval, 4 * turnInterval},
		javaSoftware:       nil,
		otherSoftware:      nil,
	} {
		withRefresher(t, software.Name, func(t *testing.T, w refreshFixture) {
			c := w.dialAs(software)
			if w.producingCloses(c) {
				t.Fatal("the connection was closed without a failover")
			}
			w.fence()
			var closedAt []time.Duration
			for at := -refreshDelay; at < 2*turnCount*turnInterval; at += refreshDelay {
				if w.producingCloses(c) {
					closedAt = append(closedAt, at)
					c = w.dialAs(software)
				}
				time.Sleep(refreshDelay)
			}
			if !slices.Equal(closedAt, want) {
				t.Errorf("the connection was closed at %v, want %v", closedAt, want)
			}
		})
	}
}

func TestProducerIsNotPromptedWithoutBenefit(t *testing.T) {
	withRefresher(t, "acks=0", func(t *testing.T, w refreshFixture) {
		c := w.dialAs(franzGoSoftware)
		w.fence()
		time.Sleep(refreshDelay)
		c.send(w.produce(newestProduce, 0, "events", batchOf(1, 10), 0))
		if c.isClosed() {
			t.Error("the connection was closed")
		}
	})
	withRefresher(t, "acks=0 for some topics", func(t *testing.T, w refreshFixture) {
		c := w.dialAs(librdkafkaSoftware)
		c.send(w.produce(newestProduce, 0, "events", batchOf(1, 10), 0))
		w.fence()
		time.Sleep(refreshDelay)
		if w.producingCloses(c) {
			t.Error("the connection was closed")
		}
	})
	withRefresher(t, "the client has the new leaders", func(t *testing.T, w refreshFixture) {
		stale, informed := w.dialAs(librdkafkaSoftware), w.dialAs(librdkafkaSoftware)
		stale.notify(kmsg.NewPtrMetadataRequest())
		w.fence()
		time.Sleep(refreshDelay)
		informed.notify(kmsg.NewPtrMetadataRequest())
		if !w.producingCloses(stale) || w.producingCloses(informed) {
			t.Error("want only the connection with the stale metadata to be closed")
		}
	})
	withRefresher(t, "the failover is long past", func(t *testing.T, w refreshFixture) {
		c := w.dialAs(franzGoSoftware)
		w.fence()
		time.Sleep(refreshPeriod + time.Second)
		if w.producingCloses(c) {
			t.Error("the connection was closed")
		}
	})
}

func TestConsumersArePromptedOnceAfterAFailover(t *testing.T) {
	for name, test := range map[string]struct {
		software                    network.ClientSoftware
		version                     int16
		sessionless, follower       bool
		wantSessionReset, wantClose bool
	}{
		"Java":                   {software: javaSoftware, version: newestFetch, wantSessionReset: true},
		"Java without topic IDs": {software: javaSoftware, version: fetchTopicIDs - 1},
		"a Kafka broker":         {software: javaSoftware, version: newestFetch, follower: true},
		"franz-go":               {software: franzGoSoftware, version: newestFetch, wantSessionReset: true},
		"sessionless franz-go":   {software: franzGoSoftware, version: newestFetch, sessionless: true, wantClose: true},
		"librdkafka":             {software: librdkafkaSoftware, version: newestFetch, wantClose: true},
		"another client":         {software: otherSoftware, version: newestFetch},
	} {
		withRefresher(t, name, func(t *testing.T, w refreshFixture) {
			c := w.dialAs(test.software)
			req := w.fetch(test.version, "events", 0)
			if test.follower {
				req.ReplicaState.ID = 2
			}
			if !test.sessionless {
				req.SessionEpoch = 0
			}
			// fetch continues the session, and starts a new one after an error, as clients do.
			fetch := func() int16 {
				resp := call[*kmsg.FetchResponse](c, req)
				if resp.ErrorCode != 0 {
					req.SessionEpoch = 0
				} else if !test.sessionless {
					req.SessionID = resp.SessionID
					req.SessionEpoch++
				}
				return resp.ErrorCode
			}
			fetch()
			w.fence()
			time.Sleep(refreshDelay)
			if test.software != librdkafkaSoftware {
				c.notify(kmsg.NewPtrMetadataRequest()) // A request for other topics does not replace the prompt.
			}
			code := fetch()
			if reset := code == kerr.FetchSessionTopicIDError.Code; reset != test.wantSessionReset ||
				c.isClosed() != test.wantClose {
				t.Fatalf("got error code %d, and closed is %t", code, c.isClosed())
			}
			if test.wantClose {
				c = w.dialAs(test.software)
			}
			for range 2 * turnCount {
				time.Sleep(turnInterval)
				if code := fetch(); code != 0 || c.isClosed() {
					t.Fatalf("the consumer was prompted again, with error code %d", code)
				}
			}
		})
	}
}

func TestPromptsAreRateLimited(t *testing.T) {
	withRefresher(t, "", func(t *testing.T, w refreshFixture) {
		const excess = 10
		var open []*client
		for range promptBurst + excess {
			open = append(open, w.dialAs(franzGoSoftware))
		}
		w.fence()
		time.Sleep(refreshDelay)
		for _, want := range []int{excess, excess / 2, 0} {
			open = slices.DeleteFunc(open, w.producingCloses)
			if len(open) != want {
				t.Fatalf("%d connections are open, want %d", len(open), want)
			}
			time.Sleep(excess / 2 * promptInterval)
		}
	})
}

func TestRateLimitOfPromptsCoversAllFailovers(t *testing.T) {
	withRefresher(t, "", func(t *testing.T, w refreshFixture) {
		var open []*client
		for range 2 * promptBurst {
			open = append(open, w.dialAs(franzGoSoftware))
		}
		for _, want := range []int{promptBurst, promptBurst - int(refreshDelay/promptInterval)} {
			w.fence()
			time.Sleep(refreshDelay)
			open = slices.DeleteFunc(open, w.producingCloses)
			if len(open) != want {
				t.Fatalf("%d connections are open, want %d", len(open), want)
			}
		}
	})
}

func TestBrokersShareTheTurns(t *testing.T) {
	if turns := turnsOf(1, []kafka.NodeID{1}); turns != nil {
		t.Errorf("the only broker has the turns %v", turns)
	}
	if turns := turnsOf(1, []kafka.NodeID{2, 3}); turns != nil {
		t.Errorf("a fenced broker has the turns %v", turns)
	}
	for survivors := []kafka.NodeID{1, 2}; len(survivors) <= 2*turnCount; {
		var all []time.Duration
		for _, id := range survivors {
			all = append(all, turnsOf(id, survivors)...)
		}
		slices.Sort(all)
		if len(all) != max(turnCount, len(survivors)) || len(slices.Compact(slices.Clone(all))) != turnCount {
			t.Errorf("%d brokers have the turns %v", len(survivors), all)
		}
		survivors = append(survivors, kafka.NodeID(len(survivors)+1))
	}
}

func TestLibrdkafkaIsRecognizedFromVersion210(t *testing.T) {
	for software, want := range map[network.ClientSoftware]bool{
		{Name: "librdkafka", Version: "2.10.0"}:                                  true,
		{Name: "librdkafka", Version: "v2.10.0-3-g1a2b3c"}:                       true,
		{Name: "librdkafka", Version: "3.0.0"}:                                   true,
		{Name: "librdkafka", Version: "2.8.0"}:                                   false,
		{Name: "librdkafka", Version: "1.11.0"}:                                  false,
		{Name: "librdkafka"}:                                                     false,
		{Name: "confluent-kafka-go", Version: "2.11.1"}:                          true,
		{Name: "confluent-kafka-python", Version: "2.16.1-rdkafka-2.16.0"}:       true,
		{Name: "confluent-kafka-python", Version: "2.16.1-rdkafka-2.8.0"}:        false,
		{Name: "confluent-kafka-javascript", Version: "1.4.0-librdkafka-2.11.0"}: true,
		otherSoftware: false,
	} {
		if got := isRecentLibrdkafka(software); got != want {
			t.Errorf("%v: got %t", software, got)
		}
	}
}
