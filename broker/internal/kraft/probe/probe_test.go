package probe

import (
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/record"
)

// Nodes of different versions exchange a State. Its encoding includes the field names of types in package record.
func TestEncodingOfStateIsStable(t *testing.T) {
	const id = "[7,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0]"
	const endpoints = `[{"Name":"C","Host":"a","Port":9093}]`
	resp := kmsg.NewPtrDescribeClusterResponse()
	resp.UnknownTags.Set(extension.ControllerStateTag, []byte(`{"nodeId":1,"directoryId":`+id+`,"endpoints":`+endpoints+
		`,"clusterId":"X","candidate":{"servers":["a","b"],"ownServers":["a"],"empty":true,"ready":true},"voters":[`+
		`{"ID":1,"DirectoryID":`+id+`,"Endpoints":`+endpoints+`,"MinKRaftVersion":1,"MaxKRaftVersion":2}],`+
		`"kraftVersion":1,"hasLeader":true}`))
	own := []record.VoterEndpoint{{Name: "C", Host: "a", Port: 9093}}
	want := State{
		NodeID:      1,
		DirectoryID: kafka.UUID{7},
		Endpoints:   own,
		ClusterID:   "X",
		Candidate:   &Candidate{Servers: []string{"a", "b"}, OwnServers: []string{"a"}, Empty: true, Ready: true},
		Voters: []record.Voter{
			{ID: 1, DirectoryID: kafka.UUID{7}, Endpoints: own, MinKRaftVersion: 1, MaxKRaftVersion: 2},
		},
		KRaftVersion: 1,
		HasLeader:    true,
	}
	if got, err := StateOf(resp); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}
