package metrics

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// readList reads a list of MBean or request names from testdata. The names come from the JMX interface of a running
// Apache Kafka 4.4.0. A "*" replaces variable key values, and an attribute name follows a "#". Names that this Kafka
// node did not expose were taken from Kafka's source code. They cover partitions, fetchers, throttles, transactions,
// share groups, client telemetry, log recovery, the log cleaner, the authorizer, request handlers, tiered storage,
// and quorum averages and rates.
func readList(t *testing.T, name string) []string {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Fields(string(text))
}

func TestEveryMBeanExistsInKafka(t *testing.T) {
	kafkaNames := readList(t, "mbeans.txt")
	for i := range metrics {
		m := &metrics[i]
		if m.hasNoMBean() {
			continue
		}
		domain, keys, attribute := m.splitMBean()
		found := slices.ContainsFunc(kafkaNames, func(mbean string) bool {
			k := metric{mbean: mbean}
			d, ks, a := k.splitMBean()
			return d == domain && a == attribute && slices.Equal(typeAndName(ks), typeAndName(keys))
		})
		if !found {
			t.Errorf("Kafka has no MBean %s", m.mbean)
		}
	}
}

// typeAndName returns the type and name keys of an MBean.
func typeAndName(keys [][2]string) [][2]string {
	return slices.DeleteFunc(slices.Clone(keys), func(kv [2]string) bool { return kv[0] != "type" && kv[0] != "name" })
}

func TestRequestMetricLabelsMatchKafka(t *testing.T) {
	kafkaNames := readList(t, "requests.txt")
	// Kafka removed these ZooKeeper-era APIs.
	removed := []string{"ControlledShutdown", "LeaderAndIsr", "StopReplica", "UpdateMetadata"}
	for key := range fetchFollower + 1 {
		if name := requestName(key); !slices.Contains(kafkaNames, name) && !slices.Contains(removed, name) {
			t.Errorf("request %d has the name %s, which Kafka does not use", key, name)
		}
	}
}

func TestNestedErrorCodesAreCounted(t *testing.T) {
	var s RequestStats
	resp := kmsg.NewPtrMetadataResponse()
	for _, code := range []int16{3, 3, 0} {
		topic := kmsg.NewMetadataResponseTopic()
		topic.ErrorCode = code
		partition := kmsg.NewMetadataResponseTopicPartition()
		partition.ErrorCode = 5
		topic.Partitions = append(topic.Partitions, partition)
		resp.Topics = append(resp.Topics, topic)
	}
	s.CountErrors(resp.Key(), resp)
	s.CountErrors(int16(kmsg.SASLHandshake), kmsg.NewPtrSASLHandshakeResponse())
	s.CountErrors(-1, resp)
	s.CountError(int16(kmsg.Fetch), true, -1, 2)
	s.CountError(int16(kmsg.Produce), false, 9999, 1)
	var text strings.Builder
	e := newExposition(&text)
	s.write(e)
	if err := e.flush(); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`{request="Metadata",error="UNKNOWN_TOPIC_OR_PARTITION"} 2`,
		`{request="Metadata",error="LEADER_NOT_AVAILABLE"} 3`,
		// Expect the error code NONE twice: at the top level of the response and in one topic.
		`{request="Metadata",error="NONE"} 2`,
		`{request="SaslHandshake",error="NONE"} 1`, `{request="FetchFollower",error="UNKNOWN_SERVER_ERROR"} 2`,
		`{request="Produce",error="UNKNOWN_SERVER_ERROR"} 1`,
	} {
		if !strings.Contains(text.String(), metrics[errorsOfRequests].Name()+want+"\n") {
			t.Errorf("no %s in\n%s", want, text.String())
		}
	}
	if n := testing.AllocsPerRun(100, func() { s.CountErrors(resp.Key(), resp) }); n > 0 {
		t.Errorf("%v allocations to count the errors of a response", n)
	}
}

func BenchmarkRequestDone(b *testing.B) {
	var s RequestStats
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			s.RequestDone(nil, requestTimes)
		}
	})
}
