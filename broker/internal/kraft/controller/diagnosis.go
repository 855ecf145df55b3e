package controller

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

const (
	// diagnosisLifetime is how long a Diagnosis counts as current. Package liveness repeats it more often than that.
	diagnosisLifetime = 2 * time.Second
	// maxListedSymptoms limits DemotionStatus.Symptoms.
	maxListedSymptoms = 20
	// Symptoms that lead to no action are logged after firstSymptomWarning, and then once per symptomWarningInterval.
	firstSymptomWarning    = 5 * time.Second
	symptomWarningInterval = time.Minute
)

// Diagnosis is what package liveness concludes from the symptoms that the nodes currently report.
type Diagnosis struct {
	// Sick has one entry for each node that is itself at fault.
	Sick []Finding
	// BrokenLinks lists the stopped replication for which neither of the two brokers is at fault.
	BrokenLinks []BrokenLink
	// Unexplained describes the symptoms that justify no action.
	Unexplained []string
}

// Finding names a sick node. Cause and Detail are as in operations.Demotion.
type Finding struct {
	Node   kafka.NodeID
	Cause  operations.Cause
	Detail string
}

// BrokenLink names a follower that has stopped fetching from one leader.
type BrokenLink struct {
	Leader, Follower kafka.NodeID
	// IsFollowerHealthy is true if the follower is known to run and to have no symptoms.
	IsFollowerHealthy bool
	Detail            string
}

// ApplyDiagnosis demotes the sick nodes and bypasses the broken links. It only reports them if
// moldau.demotion.auto.enable is false, or if so many nodes look sick that load or the network is the likely cause.
// The Result has no response.
func (c *Core) ApplyDiagnosis(now time.Time, d Diagnosis) Result {
	var undemoted []Finding
	var records []metadata.Record
	for _, f := range d.Sick {
		if current, isDemoted := c.image.Demotion(f.Node); isDemoted {
			c.demotions.sickAt[f.Node] = now
			records = append(records, c.refineCause(current, f)...)
		} else if c.isMember(f.Node) {
			undemoted = append(undemoted, f)
		}
	}
	if obstacle := c.obstacleToAction(d); obstacle != "" {
		var symptoms []string
		for _, f := range undemoted {
			symptoms = append(symptoms,
				fmt.Sprintf("node %d is not demoted, because %s: %s", f.Node, obstacle, f.Detail))
		}
		for _, l := range d.BrokenLinks {
			symptoms = append(symptoms, l.Detail)
		}
		c.noteSymptoms(now, append(symptoms, d.Unexplained...))
		return Result{Records: records}
	}
	c.noteSymptoms(now, d.Unexplained)
	if len(undemoted) > 0 {
		records = append(records, c.releaseRecoveredNodes(now)...)
	}
	for _, f := range undemoted {
		records = append(records, c.withRecords(records...).demote(now, f)...)
	}
	for _, l := range d.BrokenLinks {
		records = append(records, c.withRecords(records...).bypass(l)...)
	}
	return Result{Records: records}
}

// refineCause returns the record that names a hung disk as the cause of an automatic demotion, or nil. The other
// brokers often notice the effects of such a disk before its own node does.
func (c *Core) refineCause(current operations.Demotion, f Finding) []metadata.Record {
	if f.Cause != operations.CauseDisk || current.Cause == f.Cause || current.Cause == operations.CauseManual {
		return nil
	}
	c.log.Warn("A demoted node has a disk that hangs", "node", f.Node, "detail", f.Detail)
	current.Cause = f.Cause
	current.Detail = f.Detail
	return []metadata.Record{metadata.DemotionRecord(current)}
}

// demotesAutomatically returns moldau.demotion.auto.enable.
func (c *Core) demotesAutomatically() bool {
	if value, ok := c.image.Config(clusterResource)[autoDemotionEnable]; ok {
		return !strings.EqualFold(strings.TrimSpace(value), "false")
	}
	return c.options.Config.Broker.AutoDemotionEnable
}

// obstacleToAction returns why the controller must not act on a diagnosis, or "".
func (c *Core) obstacleToAction(d Diagnosis) string {
	switch brokers := c.image.NumBrokers(); {
	case !c.demotesAutomatically():
		return autoDemotionEnable + " is false"
	case brokers < 2:
		return "no other broker could take over"
	case len(d.Sick) > max(brokers/3, 1):
		return fmt.Sprintf("%d nodes have symptoms at once", len(d.Sick))
	default:
		return ""
	}
}

func (c *Core) noteSymptoms(now time.Time, symptoms []string) {
	s := &c.demotions
	isNew := len(s.symptoms) == 0 || now.Sub(s.diagnosedAt) >= diagnosisLifetime
	if first := now.Add(firstSymptomWarning); isNew && s.nextWarning.Before(first) {
		s.nextWarning = first
	}
	s.symptoms = symptoms[:min(len(symptoms), maxListedSymptoms)]
	s.diagnosedAt = now
	if len(symptoms) > 0 && !now.Before(s.nextWarning) {
		s.nextWarning = now.Add(symptomWarningInterval)
		c.log.Warn("Nodes have symptoms, but none is demoted for them", "symptoms", s.symptoms,
			"hint", "check the load and the network; 'moldau cluster demote' demotes a node by hand")
	}
}

// releaseRecoveredNodes ends the automatic demotions of the nodes that have no symptoms now. Otherwise such a node
// would stay out of an ISR in which it could replace a node that is sick now.
func (c *Core) releaseRecoveredNodes(now time.Time) (records []metadata.Record) {
	for _, id := range c.image.DemotedNodes() {
		d, _ := c.image.Demotion(id)
		sickAt, isKnown := c.demotions.sickAt[id]
		if d.Cause != operations.CauseManual && isKnown && now.Sub(sickAt) > diagnosisLifetime {
			records = append(records, c.endDemotion(now, id, "it has no symptoms, and another node has")...)
		}
	}
	return records
}

// bypass returns the records that let partitions commit without a broken link. The follower leaves each ISR that keeps
// its minimum. Of the other partitions it becomes the leader, because replication may work in that direction.
func (c *Core) bypass(l BrokenLink) (records []metadata.Record) {
	for _, partition := range c.partitionsOf(roleLeader, l.Leader) {
		if !slices.Contains(partition.ISR, l.Follower) {
			continue
		}
		p := c.newPartitionChange(partition.topic, partition.id, partition.Partition)
		if len(p.isr) > p.minISR {
			p.isr = without(p.isr, l.Follower)
		} else if l.IsFollowerHealthy {
			p.successor = l.Follower
		}
		if r := p.record(); r != nil {
			records = append(records, r)
		}
	}
	if len(records) > 0 {
		c.log.Warn("Bypassing a broken link", "leader", l.Leader, "follower", l.Follower, "partitions", len(records),
			"detail", l.Detail, "hint", "check the network between the two brokers")
	}
	return records
}
