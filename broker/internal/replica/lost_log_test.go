package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
)

// missingDir is the ID of a log directory that the node does not have.
var missingDir = kafka.UUID{0xa, 0xf}

func TestReplicaStaysOfflineIfItsLogCouldReplaceANewerOne(t *testing.T) {
	const none = kafka.NoNode
	type dirs = []kafka.UUID
	lost := kafka.LostDirectory
	for name, test := range map[string]struct {
		// hasLog is true if the log is in dirA. The log directory dirB has failed if the metadata names it.
		hasLog bool
		p      metadata.Partition
		opens  bool
	}{
		"present":              {true, metadata.Partition{Directories: dirs{dirA, dirA}, Leader: none}, true},
		"lost, follower":       {false, metadata.Partition{Directories: dirs{missingDir, dirA}, Leader: 2}, true},
		"lost, no leader":      {false, metadata.Partition{Directories: dirs{lost, dirA}, Leader: none}, false},
		"lost, leader":         {false, metadata.Partition{Directories: dirs{lost, dirA}, Leader: 1}, false},
		"lost, only replica":   {false, metadata.Partition{Directories: dirs{lost}, Leader: none}, true},
		"displaced, follower":  {true, metadata.Partition{Directories: dirs{missingDir, dirA}, Leader: 2}, true},
		"displaced, alone":     {true, metadata.Partition{Directories: dirs{missingDir}, Leader: none}, false},
		"ambiguous, follower":  {true, metadata.Partition{Directories: dirs{dirB, dirA}, Leader: 2}, true},
		"ambiguous, no leader": {true, metadata.Partition{Directories: dirs{dirB, dirA}, Leader: none}, false},
		"lost everywhere":      {false, metadata.Partition{Directories: dirs{lost, lost}, Leader: none}, true},
		"lost, eligible leader": {
			false, metadata.Partition{Directories: dirs{lost, dirA}, Leader: 2, ELR: nodes{1}}, false,
		},
		"lost after an unclean election": {false, metadata.Partition{
			Directories: dirs{lost, dirA}, Leader: 1, LeaderRecoveryState: metadata.LeaderRecovering,
		}, false},
	} {
		withCase(t, name, func(t *testing.T, fx *fixture) {
			id := kafka.NewUUID()
			if test.hasLog {
				must.Get(fx.logs.Create(events, id, dirA))(t)
			}
			if test.p.Directories[0] == dirB {
				fx.failDisk(must.Get(fx.logs.Create(kafka.TopicPartition{Topic: "other"}, kafka.NewUUID(), dirB))(t))
			}
			test.p.Replicas = nodes{1, 2}[:len(test.p.Directories)]
			_, err := fx.m.openLog(events, id, &test.p, false)
			expect(t, fmt.Sprintf("opens (%v)", err), err == nil, test.opens)
		}, "/other")
	}
}

func TestLogThatWasReportedAsLostIsNotLosslessInAnElection(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		log := must.Get(fx.logs.Create(events, kafka.NewUUID(), dirA))(t)
		must.OK(t, log.MarkLossless(t.Context()))
		for _, test := range []struct {
			dir        kafka.UUID
			leader     kafka.NodeID
			isLossless bool
		}{{dirA, kafka.NoNode, true}, {kafka.LostDirectory, 2, true}, {kafka.LostDirectory, kafka.NoNode, false}} {
			dirs := []kafka.UUID{test.dir, dirA}
			p := &metadata.Partition{Replicas: nodes{1, 2}, Directories: dirs, Leader: test.leader}
			must.Get(fx.m.openLog(events, log.TopicID(), p, false))(t)
			expect(t, fmt.Sprintf("%+v", test), log.IsLossless(), test.isLossless)
		}
	})
}

func TestControllerLearnsOfALogThatCannotBeOpened(t *testing.T) {
	const none = kafka.NoNode
	offline, lost := []logreport.State{logreport.Offline}, []logreport.State{logreport.Lost}
	for name, test := range map[string]struct {
		leader             kafka.NodeID
		replicas, isr, elr nodes
		dir                kafka.UUID
		assignsLostDir     bool
		reports            []logreport.State
	}{
		"in sync":           {2, nodes{1, 2}, nodes{1, 2}, nil, dirA, true, nil},
		"out of sync":       {2, nodes{1, 2}, nodes{2}, nil, dirA, false, nil},
		"eligible":          {2, nodes{1, 2}, nodes{2}, nodes{1}, dirA, false, offline},
		"candidate":         {none, nodes{1, 2}, nil, nodes{1}, dirA, true, offline},
		"no candidate":      {none, nodes{1, 2}, nil, nodes{2}, dirA, false, offline},
		"already lost":      {none, nodes{1, 2}, nil, nodes{1}, kafka.LostDirectory, false, offline},
		"missing directory": {none, nodes{1, 2}, nil, nodes{1}, missingDir, false, lost},
		"only replica":      {none, nodes{1}, nil, nodes{1}, dirA, false, offline},
	} {
		withCase(t, name, func(t *testing.T, fx *fixture) {
			// The log of an older topic with the same name is in the way.
			old := must.Get(fx.logs.Create(events, kafka.NewUUID(), dirA))(t)
			topic := fx.topicRecord(events.Topic)
			p := fx.partitionRecord(events, test.replicas...)
			p.Leader = test.leader
			p.ISR = test.isr
			p.ELR = test.elr
			p.Directories[0] = test.dir
			fx.apply(topic, p)
			time.Sleep(2 * offlineRetryInterval)
			expect(t, "assigns the lost directory",
				slices.Contains(fx.controller.assignedDirs(), kafka.LostDirectory), test.assignsLostDir)
			expect(t, "reports", fx.reportedStates(), test.reports)
			expect(t, "errors", fx.warnings.take(), 1)

			fx.apply(&metadata.RemoveTopicRecord{TopicID: topic.TopicID})
			expect(t, "offline partitions after the deletion", fx.m.NumOffline(), 0)
			expect(t, "reports after the deletion", fx.reportedStates(), nil)
			expect(t, "the other topic's log is kept", slices.Contains(fx.logs.Logs(), old), true)
		})
	}
}
