package membership

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestSecondQuorumWithSameClusterIDIsDetected(t *testing.T) {
	const now, stale = 100_000, 90_000
	voter := func(id int32, disk byte, heardMs int64) kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
		return kmsg.DescribeQuorumResponseTopicPartitionReplicaState{
			ReplicaID: id, ReplicaDirectoryID: kafka.UUID{byte(id), disk}, LastFetchTimestamp: heardMs,
		}
	}
	type voters = []kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	own := []quorum.Voter{{ID: 1, DirectoryID: kafka.UUID{1, 'b'}}, {ID: 4, DirectoryID: kafka.UUID{4, 'a'}}}
	b := &config.Broker{NodeID: 1}
	b.ControllerQuorumElectionTimeout = time.Second
	for name, test := range map[string]struct {
		voters voters
		want   bool
	}{
		"a working quorum":          {voters{voter(1, 'a', -1), voter(2, 'a', now), voter(3, 'a', now)}, true},
		"no leader":                 {nil, false},
		"a leader without majority": {voters{voter(1, 'a', -1), voter(2, 'a', now), voter(3, 'a', stale)}, false},
		"a voter in common":         {voters{voter(1, 'a', -1), voter(2, 'a', now), voter(4, 'a', now)}, false},
		"this node is not a voter":  {voters{voter(2, 'a', now), voter(3, 'a', now)}, false},
	} {
		resp := &kmsg.DescribeQuorumResponse{Topics: []kmsg.DescribeQuorumResponseTopic{{
			Partitions: []kmsg.DescribeQuorumResponseTopicPartition{{CurrentVoters: test.voters}},
		}}}
		if got := isOtherQuorum(resp, own, b); got != test.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
