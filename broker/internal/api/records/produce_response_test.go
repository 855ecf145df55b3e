package records

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The hand-written Produce response encoder must produce the same bytes as kmsg in every supported version.
func TestProduceResponseEncodingMatchesKmsg(t *testing.T) {
	for version := int16(3); version <= 13; version++ {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			resp := kmsg.NewProduceResponse()
			resp.Version, resp.ThrottleMillis = version, 7
			for i, name := range []string{"events", strings.Repeat("x", 249), ""} {
				topic := kmsg.NewProduceResponseTopic()
				topic.Topic, topic.TopicID = name, [16]byte{1, byte(i)}
				for j := range int64(200 * i) {
					p := kmsg.NewProduceResponseTopicPartition()
					p.Partition = int32(j)
					p.BaseOffset = j << 40
					p.LogAppendTime = -1
					p.LogStartOffset = j
					topic.Partitions = append(topic.Partitions, p)
				}
				resp.Topics = append(resp.Topics, topic)
			}
			if diff := cmp.Diff(resp.AppendTo(nil), appendProduceResponse(nil, &resp)); diff != "" {
				t.Error(diff)
			}
			resp.Topics = nil
			if diff := cmp.Diff(resp.AppendTo(nil), appendProduceResponse(nil, &resp)); diff != "" {
				t.Error(diff)
			}
		})
	}
}
