package clitest

import (
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// stream implements the script command "stream GROUP TOPIC,... TASKS". It joins a streams group as its only member and
// sends heartbeats until it has been assigned TASKS tasks. If TASKS is -1, it leaves the group.
func stream(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: stream GROUP TOPIC,... TASKS")
	}
	tasks, err := strconv.Atoi(args[2])
	ts.Check(err)
	none := []kmsg.TaskIDs{}
	req := &kmsg.StreamsGroupHeartbeatRequest{
		Group:                  args[0],
		MemberID:               "member",
		MemberEpoch:            -1,
		RebalanceTimeoutMillis: 60_000,
	}
	if tasks >= 0 {
		req.MemberEpoch = 0
		req.ProcessID = new("process")
		req.ActiveTasks = none
		req.StandbyTasks = none
		req.WarmupTasks = none
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{
				SubtopologyID: "0",
				SourceTopics:  strings.Split(args[1], ","),
			}},
		}
	}
	ctx, client := producer(ts)
	for ; ; time.Sleep(50 * time.Millisecond) {
		coordinator := kadm.NewClient(client).FindGroupCoordinators(ctx, req.Group)[req.Group]
		if kerr.IsRetriable(coordinator.Err) {
			continue
		}
		resp, err := req.RequestWith(ctx, client.Broker(int(coordinator.NodeID)))
		ts.Check(err)
		if err = kerr.ErrorForCode(resp.ErrorCode); kerr.IsRetriable(err) {
			continue
		}
		ts.Check(err)
		if tasks <= 0 || len(resp.ActiveTasks) > 0 && len(resp.ActiveTasks[0].Partitions) == tasks {
			return
		}
		req.MemberEpoch, req.Topology = resp.MemberEpoch, nil
	}
}
