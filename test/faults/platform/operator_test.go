//go:build e2e

package platform

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/connect/api"
)

// operator is the state of the person who runs the platform. This file has everything that the operator does. The
// operator acts only on what the platform reports, and only about a cause that the test has injected. A silent fault
// therefore stays uncorrected, and shows in the outputs.
type operator struct {
	// These fields are the causes that the operator knows.

	// hasRowSecurity indicates that a captured table has row-level security, which the capture's user does not bypass.
	hasRowSecurity bool
	// hasNarrowCopy indicates that stock.price is wider in the source than in the target of the JDBC sink.
	hasNarrowCopy bool
	// hasRestored indicates that the cluster has been restored at least once, and isRecovering that the pipeline has
	// not been brought back yet.
	hasRestored, isRecovering bool
	// hasRegainedRecords indicates that a restore has brought back records whose offsets the S3 sink has reused.
	hasRegainedRecords bool

	// hasAcceptedLoss indicates that the source has reported a gap during this recovery, and was told to skip it.
	hasAcceptedLoss bool
	// hasEverAcceptedLoss indicates the same for any recovery. The source then keeps the alert changes_missed.
	hasEverAcceptedLoss bool
	// divergedSinks lists the sinks that the operator has stopped in order to change their offsets.
	divergedSinks []string
	lastRound     time.Time
}

// roundInterval is the time between two looks at the connectors.
const roundInterval = 2 * time.Second

// operate looks at the connectors, and makes the decisions that they wait for. An action that fails is repeated in a
// later round, because its cause is still reported.
func (p *platform) operate() {
	o := &p.operator
	if !o.hasRowSecurity && !o.hasNarrowCopy && !o.isRecovering || time.Since(o.lastRound) < roundInterval {
		return
	}
	for _, c := range p.connectors {
		if err := p.attempt(func(ctx context.Context) error { return p.decide(ctx, c) }); err != nil {
			p.logf("the operator will look at %s again: %v", c.name, err)
		}
	}
	o.lastRound = time.Now()
}

func (p *platform) decide(ctx context.Context, c connector) error {
	e, err := c.explain(ctx)
	if err != nil {
		return err
	}
	o, report := &p.operator, fmt.Sprint(e.Findings)
	act := func(action string) { p.logf("the operator %s, because %s reports: %s", action, c.name, report) }
	switch {
	case p.bypassRowSecurity(report):
		return nil
	case o.hasNarrowCopy && strings.Contains(report, "Widen the column"):
		act("widens the column")
		_, err = p.source.query(ctx, "reports", "ALTER TABLE stock ALTER price TYPE "+p.source.priceType())
		o.hasNarrowCopy = err != nil
		return err
	case !o.isRecovering:
		return nil
	case e.Connector.State == api.Stopped:
		act("resumes the connector")
		if err := p.settleOffsets(ctx, c); err != nil {
			return err
		}
		return c.try(ctx, http.MethodPut, "/resume", nil)
	case c.name == captureConnector && strings.Contains(report, "trust_slot"):
		act("accepts the loss")
		o.hasAcceptedLoss, o.hasEverAcceptedLoss = true, true
		return c.try(ctx, http.MethodPatch, "/config", settings{"offset.mismatch.strategy": "trust_slot"})
	case strings.Contains(report, "--accept"):
		act("stops the sink")
		o.divergedSinks = append(o.divergedSinks, c.name)
		return c.try(ctx, http.MethodPut, "/stop", nil)
	case slices.ContainsFunc(e.Tasks, hasStoppedPartitions):
		act("lets the mirror start again")
		// One of the topics may be gone since an earlier round.
		_, err = c.cluster.tryCommand(ctx, "topics delete --yes "+topicOf("orders")+" "+topicOf("stock"), "")
		return cmp.Or(c.try(ctx, http.MethodPost, "/restart?includeTasks=true", nil), err)
	}
	return nil
}

func hasStoppedPartitions(task api.TaskDetail) bool {
	return task.Report != nil && task.Report.Alerts["partitions_stopped"] != ""
}

// bypassRowSecurity reports whether a message has made the operator exempt the capture's user from row-level security.
func (p *platform) bypassRowSecurity(message string) bool {
	if !p.operator.hasRowSecurity || !strings.Contains(message, "row-level security") {
		return false
	}
	p.logf("the operator grants BYPASSRLS, because of: %s", message)
	p.source.exec("ALTER ROLE capture BYPASSRLS")
	p.operator.hasRowSecurity = false
	return true
}

// settleOffsets decides where a stopped sink continues, if it has asked. The new objects of the S3 sink replace those
// of lost records. If such records have come back, the archive lacks them, and must be rebuilt.
func (p *platform) settleOffsets(ctx context.Context, c connector) error {
	o, choice := &p.operator, "--accept"
	if !slices.Contains(o.divergedSinks, c.name) {
		return nil
	}
	isRebuild := o.hasRegainedRecords && c.name == s3Connector
	if isRebuild {
		choice, p.archive = "--reset", p.archive+"-new"
		if err := c.try(ctx, http.MethodPatch, "/config", settings{"topics.dir": p.archive}); err != nil {
			return err
		}
	}
	line := fmt.Sprintf("connectors offsets %s %s --yes %s", c.name, choice, c.cluster.connectFlags())
	if _, err := c.cluster.tryCommand(ctx, line, ""); err != nil {
		return err
	}
	o.divergedSinks = slices.DeleteFunc(o.divergedSinks, func(name string) bool { return name == c.name })
	o.hasRegainedRecords = o.hasRegainedRecords && !isRebuild
	return nil
}

// recoverPipeline brings the pipeline back after a restore. It reports whether the operator has accepted a loss.
func (p *platform) recoverPipeline() (hasAcceptedLoss bool) {
	o := &p.operator
	o.hasRestored, o.isRecovering, o.hasAcceptedLoss = true, true, false
	for _, sink := range p.queries {
		p.resumeQuery(sink)
	}
	p.awaitFlow()
	for _, c := range p.connectors {
		p.await("the recovery of "+c.name, c.checkStatus)
	}
	o.isRecovering, o.hasRegainedRecords = false, false
	if o.hasAcceptedLoss {
		// The decision was about this gap only.
		p.connectorNamed(captureConnector).alter(settings{"offset.mismatch.strategy": nil})
	}
	return o.hasAcceptedLoss
}

// isAboutRestore reports whether an alert, a state or a finding only says that an output has kept what a restore has
// lost, or that the source has skipped it as told. The comparison of the output still limits these differences.
func (p *platform) isAboutRestore(text string) bool {
	return p.operator.hasRestored && (strings.Contains(text, "diverged") || text == "source_truncated") ||
		p.operator.hasEverAcceptedLoss && text == "changes_missed"
}
