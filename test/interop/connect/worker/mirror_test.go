//go:build e2e

package worker

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
)

// testMirrorHandover lets Java, Moldau and Java again copy a topic within one cluster. After each handover, the new
// worker must continue at the stored offset, and must translate an offset with the offset syncs of the previous one.
func testMirrorHandover(t *testing.T, b *broker) {
	const perWorker = 100
	client, err := b.NewClient(nil, kgo.DefaultProduceTopic("orders"), kgo.ConsumeTopics("east.orders"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	must.OK(t, err)
	defer client.Close()
	admin := kadm.NewClient(client)
	for _, topic := range []string{"orders", "east.orders"} {
		_, err = admin.CreateTopic(t.Context(), 1, 1, nil, topic)
		must.OK(t, err)
	}
	var copies []*kgo.Record
	// checkTranslation checks that a new group at the end of the topic is moved to the end of the copy.
	checkTranslation := func(group string) {
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, int64(len(copies)), -1)
		must.OK(t, admin.CommitAllOffsets(t.Context(), group, offsets))
		must.Eventually(t, "the committed offsets", func() error {
			committed, err := admin.FetchOffsets(t.Context(), group)
			if got, want := committed["east.orders"][0].At, copies[len(copies)-1].Offset+1; err == nil && got != want {
				return fmt.Errorf("%s is at %d, want %d", group, got, want)
			}
			return err
		})
	}
	for round := range 3 {
		var s *server
		if round == 1 {
			s = b.startMoldau(t, "mirror", "moldau")
		} else {
			s = b.startJava(t, "mirror")
		}
		if round == 0 {
			for _, class := range []string{"MirrorSource", "MirrorCheckpoint"} {
				s.await(t, "PUT /connectors/"+class+"/config "+mirrorConfig(class, b.address), `"tasks"`)
			}
		} else {
			checkTranslation(fmt.Sprint("billing-before-", round))
		}
		for i := range perWorker {
			client.Produce(t.Context(), kgo.StringRecord(strconv.Itoa(round*perWorker+i)), nil)
		}
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		for len(copies) < (round+1)*perWorker {
			fetches := client.PollFetches(ctx)
			must.OK(t, fetches.Err())
			copies = append(copies, fetches.Records()...)
		}
		cancel()
		checkTranslation(fmt.Sprint("billing-after-", round))
		s.stop()
	}
	for i, r := range copies {
		if string(r.Value) != strconv.Itoa(i) {
			t.Fatalf("the copy has %s as its record %d", r.Value, i)
		}
	}
}

func mirrorConfig(class, address string) string {
	return fmt.Sprintf(`{
		"connector.class": "org.apache.kafka.connect.mirror.%sConnector", "topics": "orders", "groups": "billing.*",
		"source.cluster.alias": "east", "source.cluster.bootstrap.servers": %q,
		"target.cluster.bootstrap.servers": %[2]q,
		"key.converter": "ByteArrayConverter", "value.converter": "ByteArrayConverter",
		"replication.factor": 1, "offset-syncs.topic.replication.factor": 1, "checkpoints.topic.replication.factor": 1,
		"sync.group.offsets.enabled": true, "sync.group.offsets.interval.seconds": 1,
		"emit.checkpoints.interval.seconds": 1, "refresh.groups.interval.seconds": 1
	}`, class, address)
}
