package controller

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// The scripts in testdata/restart have the commands of the other scripts, and those of runRestartCommand.
func TestRestartDataDrivenScripts(t *testing.T) {
	runScripts(t, "testdata/restart", runRestartCommand)
}

func runRestartCommand(t *testing.T, b *harness, d *datadriven.TestData) string {
	var ids []kafka.NodeID
	for _, arg := range d.CmdArgs {
		for i := 0; arg.Key == "ids" && i < len(arg.Vals); i++ {
			var id int
			arg.Scan(t, i, &id)
			ids = append(ids, kafka.NodeID(id))
		}
	}
	switch d.Cmd {
	case "voters":
		b.core.SetQuorum(1, ids)
	case "caught-up": // The voters confirm that they have all committed records.
		for _, id := range ids {
			b.core.RecordVoterCaughtUp(b.now, id)
		}
	case "failover":
		b.core.Load(b.image)
		b.activate()
	case "topic": // Each line of the input lists the replicas of one partition.
		b.createAssignedTopic(t, d)
	case "shut-down", "crash", "come-back", "sync":
		for _, id := range ids {
			b.changeBroker(t, d.Cmd, id)
		}
	case "leaders":
		return b.tickAndListLeaders()
	case "may-stop":
		return b.mayStop(ids, d)
	default:
		return runCommand(t, b, d)
	}
	return ""
}

func (b *harness) createAssignedTopic(t *testing.T, d *datadriven.TestData) {
	var name, minISR string
	d.ScanArgs(t, "name", &name)
	d.ScanArgs(t, "min-isr", &minISR)
	var partitions []string
	for i, replicas := range strings.Split(d.Input, "\n") {
		partitions = append(partitions, fmt.Sprintf(`{"Partition": %d, "Replicas": [%s]}`, i, replicas))
	}
	b.operations()["create-topics"](fmt.Sprintf(`{"Topics": [{"Topic": %q, "NumPartitions": -1,
		"ReplicationFactor": -1, "ReplicaAssignment": [%s],
		"Configs": [{"Name": "min.insync.replicas", "Value": %q}]}]}`, name, strings.Join(partitions, ","), minISR))
	if b.image.Topic(name) == nil {
		t.Fatalf("topic %s was not created", name)
	}
}

func (b *harness) changeBroker(t *testing.T, change string, id kafka.NodeID) {
	old := b.image.Broker(id)
	switch change {
	case "crash":
		b.do(func() Result { return b.core.EndSession(id, old.Epoch) })
	case "shut-down":
		for !b.image.Broker(id).Fenced {
			b.operations()["heartbeat-raw"](fmt.Sprintf(`{"BrokerID": %d, "BrokerEpoch": %d, "WantShutdown": true}`,
				id, old.Epoch))
			for other := range b.image.Brokers() {
				if other.IsActive() {
					b.heartbeat(int32(other.ID), nil)
				}
			}
		}
	case "come-back":
		if err := b.register(int32(id), old.IncarnationID[0]+1, nil).Err; err != nil {
			t.Fatal(err)
		}
		b.heartbeat(int32(id), nil)
	case "sync":
		for tp := range b.image.LaggingReplicas(id) {
			p := b.image.Partition(tp)
			isr := strings.Fields(strings.Trim(fmt.Sprint(union(p.ISR, []kafka.NodeID{id})), "[]"))
			b.alterISR(t, &datadriven.TestData{CmdArgs: []datadriven.CmdArg{
				{Key: "broker", Vals: []string{fmt.Sprint(p.Leader)}},
				{Key: "topic", Vals: []string{tp.Topic}},
				{Key: "p", Vals: []string{fmt.Sprint(tp.Partition)}},
				{Key: "isr", Vals: isr},
			}})
		}
	}
}

// tickAndListLeaders runs all periodic work that is due, and lists the leaders of each topic.
func (b *harness) tickAndListLeaders() string {
	tick := func() Result {
		result, _ := b.core.Tick(b.now)
		return result
	}
	for more := true; more; {
		more = len(b.do(tick).Records) > 0
	}
	var s strings.Builder
	for topic := range b.image.Topics() {
		s.WriteString(topic.Name + ":")
		for _, p := range topic.Partitions() {
			fmt.Fprint(&s, " ", p.Leader)
		}
		s.WriteString("\n")
	}
	return s.String()
}

func (b *harness) mayStop(ids []kafka.NodeID, d *datadriven.TestData) string {
	var s strings.Builder
	for _, id := range ids {
		args := operations.MayStopArgs{
			NodeID:      int32(id),
			Terminating: d.HasArg("terminating"),
			DryRun:      d.HasArg("dry-run"),
		}
		result := b.do(func() Result { return b.core.MayStop(b.now, args) })
		if result.Err != nil {
			fmt.Fprintf(&s, "%d: %v\n", id, result.Err)
			continue
		}
		decision := result.Response.(operations.StopDecision)
		fmt.Fprintf(&s, "%d: %t\n", id, decision.MayStop)
		for _, obstacle := range decision.Obstacles {
			fmt.Fprintf(&s, "  obstacle: %s\n", obstacle)
		}
		for _, note := range decision.Notes {
			fmt.Fprintf(&s, "  note: %s\n", note)
		}
	}
	return s.String()
}
