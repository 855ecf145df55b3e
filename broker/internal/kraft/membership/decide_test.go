package membership

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"moldau.dev/moldau/broker/internal/kraft/probe"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/internal/kafka"
)

// emptyView returns the view of node 1 when it and the other bootstrap servers are ready to create a cluster.
func emptyView(servers ...string) *view {
	v := &view{hasListened: true}
	for i, address := range servers {
		v.responses = append(v.responses, response{address: address, State: probe.State{
			NodeID:      kafka.NodeID(i + 1),
			DirectoryID: kafka.UUID{byte(i + 1)},
			Candidate:   &probe.Candidate{Servers: servers, OwnServers: []string{address}, Empty: true, Ready: true},
		}})
	}
	v.self = v.responses[0].State
	return v
}

// memberOf returns the state of a controller in a dynamic quorum without a leader. Node 1 is a voter with directory.
func memberOf(clusterID string, directory kafka.UUID) probe.State {
	return probe.State{ClusterID: clusterID, KRaftVersion: 1, Voters: []quorum.Voter{{ID: 1, DirectoryID: directory}}}
}

func describeDecision(v *view) string {
	v.rival = v.findRival()
	outcome, reason, err := decide(v)
	switch {
	case err != nil:
		return "fail: " + err.Error()
	case reason != nil:
		return "wait: " + reason.Error()
	case outcome.Joins:
		return fmt.Sprintf("join %s, new directory ID: %v", outcome.ClusterID, outcome.NeedsNewDirectoryID)
	}
	return fmt.Sprintf("create %q with %d voters", outcome.ClusterID, len(outcome.Voters))
}

func TestDecisionOfAControllerWithoutMetadataLog(t *testing.T) {
	ownDisk, oldDisk := kafka.UUID{1}, kafka.UUID{9}
	running := func(directory kafka.UUID) probe.State {
		s := memberOf("X", directory)
		s.HasLeader = true
		return s
	}
	for name, test := range map[string]struct {
		change func(v *view)
		want   string
	}{
		"all are empty":           {func(*view) {}, `create "" with 3 voters`},
		"one has a cluster ID":    {func(v *view) { v.responses[2].ClusterID = "X" }, `create "X" with 3 voters`},
		"another has a lower ID":  {func(v *view) { v.self = v.responses[1].State }, "wait: all bootstrap servers are"},
		"this node is listening":  {func(v *view) { v.hasListened = false }, "wait: listening"},
		"another is listening":    {func(v *view) { v.responses[1].Candidate.Ready = false }, "wait: node 2 is"},
		"this node is not listed": {func(v *view) { v.self.Candidate.OwnServers = nil }, "wait: this controller is"},
		"a node ID is repeated":   {func(v *view) { v.responses[2].NodeID = 2 }, "wait: both b and c have node.id=2"},
		"one has used its disk": {
			func(v *view) { v.responses[2].Candidate.Empty = false }, "wait: no controller has a metadata log",
		},
		"a name does not resolve": {
			func(v *view) { v.responses[2] = response{address: "c", err: &net.DNSError{IsNotFound: true}} },
			"wait: no response from c",
		},
		"a name belongs to several controllers": {
			func(v *view) { v.responses[1].Candidate.OwnServers = nil }, "wait: node 2 responds at b, but",
		},
		"several controllers advertise one address": {
			func(v *view) { v.responses[0].NodeID = 7 }, "wait: node 7 has the same address",
		},
		"the lists differ": {
			func(v *view) { v.responses[1].Candidate.Servers = []string{"b"} }, "wait: node 2 has controller.quorum",
		},
		"the cluster IDs differ": {
			func(v *view) {
				v.responses[1].ClusterID = "X"
				v.responses[2].ClusterID = "Y"
			},
			"wait: node 2 has the cluster ID X",
		},
		"a broker expects a cluster": {
			func(v *view) { v.contacts = []contact{{id: 4}} }, "fail: this controller has no metadata log, but node 4",
		},
		"an unreachable controller expects a cluster": {
			func(v *view) {
				v.contacts = []contact{{id: 4, address: "d"}}
				v.responses = append(v.responses, response{address: "d", err: errors.New("timeout")})
			},
			"wait: controller 4 of the existing cluster",
		},
		"a controller outside the list has a cluster": {
			func(v *view) { v.responses = append(v.responses, response{address: "d", State: running(oldDisk)}) },
			"join X, new directory ID: false",
		},
		"the cluster was created with this disk": {
			func(v *view) { v.responses[1].State = memberOf("X", ownDisk) }, `create "X" with 1 voters`,
		},
		"this disk has lost its metadata log": {
			func(v *view) {
				v.self.Candidate.Empty = false
				v.responses[1].State = running(ownDisk)
			},
			"join X, new directory ID: true",
		},
		"this disk has lost its metadata log, and the member does not list it yet": {
			func(v *view) {
				v.self.Candidate.Empty = false
				v.responses[1].State = running(oldDisk)
			},
			"join X, new directory ID: true",
		},
		"this disk has lost its metadata log, and the member reports no voters": {
			func(v *view) {
				v.self.Candidate.Empty = false
				v.responses[1].State = probe.State{ClusterID: "X", Legacy: true}
			},
			"join X, new directory ID: true",
		},
		"the cluster has no leader": {
			func(v *view) { v.responses[1].State = memberOf("X", oldDisk) }, "wait: cluster X exists, but has no",
		},
		"the cluster runs an older version": {
			func(v *view) { v.responses[1].State = probe.State{ClusterID: "X", Legacy: true} }, "join X",
		},
		"the cluster is static": {
			func(v *view) {
				v.responses[1].State = running(kafka.UUID{})
				v.responses[1].KRaftVersion = 0
			},
			"wait: cluster X has a static quorum",
		},
		"CLUSTER_ID does not match": {
			func(v *view) {
				v.self.ClusterID = "Y"
				v.responses[1].State = running(oldDisk)
			},
			"fail: the controller at b belongs to cluster X",
		},
		"the servers have two clusters": {
			func(v *view) {
				v.responses[1].State = running(oldDisk)
				v.responses[2].State = memberOf("Y", oldDisk)
			},
			"wait: b belongs to cluster X, but c belongs to cluster Y",
		},
	} {
		v := emptyView("a", "b", "c")
		test.change(v)
		if got := describeDecision(v); !strings.HasPrefix(got, test.want) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
