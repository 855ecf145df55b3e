package node

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
)

func TestCordonedLogDirsReceiveNoNewReplicas(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newVirtualNodes(t, 2, map[string]string{bootstrapKey: "node1:9093"})
		nodes[1].makeBrokerOnly()
		nodes[1].cfg.Properties["log.dirs"] = "/a,/b"
		nodes[1].cfg.Properties["cordoned.log.dirs"] = "/a"
		startNodes(nodes...)
		c := newDrainCluster(t, nodes)
		adm := kadm.NewClient(c.client)
		wantDirs := func(want string) {
			t.Helper()
			dirs, err := c.admin.ListLogDirs(t.Context(), []int32{2})
			must.OK(c.t, err)
			got := ""
			for _, d := range dirs {
				got += fmt.Sprintf("[%s %d cordoned=%t]", d.Dir, d.Partitions, d.Cordoned)
			}
			if got != want {
				t.Fatalf("the log directories are %s, want %s", got, want)
			}
		}
		cordon := func(dirs string) {
			t.Helper()
			change := []kadm.AlterConfig{{Name: "cordoned.log.dirs", Value: &dirs}}
			resp, err := adm.AlterBrokerConfigs(t.Context(), change, 2)
			must.OK(c.t, errors.Join(err, resp[0].Err))
			time.Sleep(100 * time.Millisecond)
		}
		create := func(topic string, replicas int16) error {
			_, err := adm.CreateTopic(t.Context(), 4, replicas, nil, topic)
			time.Sleep(time.Second)
			return err
		}
		must.OK(c.t, create("first", 2))
		wantDirs("[/a 0 cordoned=true][/b 4 cordoned=false]")
		moves, err := adm.AlterBrokerReplicaLogDirs(t.Context(), 2,
			kadm.AlterReplicaLogDirsReq{"/a": {"first": {0: {}}}})
		if err != nil || !errors.Is(moves["first"][0].Err, kerr.InvalidReplicaAssignment) {
			t.Errorf("a move to a cordoned directory returned %v, %v", moves, err)
		}

		cordon("*")
		if err := create("second", 2); !errors.Is(err, kerr.InvalidReplicationFactor) {
			t.Errorf("a topic that needs the cordoned broker returned %v", err)
		}
		cordon("")
		must.OK(c.t, create("second", 2))
		wantDirs("[/a 4 cordoned=false][/b 4 cordoned=false]")

		// The controller changes the setting of a stopped broker, but only to uncordon directories.
		cordon("/a,/b")
		nodes[1].stop()
		for dirs, want := range map[string]error{"/a": nil, "/a,/c": kerr.InvalidConfig} {
			req := kmsg.NewPtrIncrementalAlterConfigsRequest()
			req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "2",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "cordoned.log.dirs", Value: &dirs}},
			}}
			resp, err := peer.DoOnce(t.Context(), nodes[0].node.shared.controllerPeers(nil), "node1:9093", req)
			must.OK(c.t, err)
			got := kerr.ErrorForCode(resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
			if !errors.Is(got, want) {
				t.Errorf("setting %s through the controller returned %v, want %v", dirs, got, want)
			}
		}
	})
}
