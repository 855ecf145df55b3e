//go:build e2e

package platform

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/api"
)

// operator is the state of the person who runs the platform. This file has everything that the operator does. The
// operator acts only on what the platform reports, and only about a cause that the test has injected. A silent fault
// therefore stays uncorrected, and shows in the outputs.
type operator struct {
	// hasRowSecurity indicates that a captured table has row-level security, which the capture's user does not bypass.
	hasRowSecurity bool
	// isRecovering indicates that the cluster has been restored, and that the operator is bringing the pipeline back.
	isRecovering bool
	// hasAcceptedLoss indicates that the source has reported a gap during this recovery, and was told to skip it.
	hasAcceptedLoss bool
	// restores is the number of restores so far.
	restores int

	lastRound time.Time
}

// roundInterval is the time between two looks at the connectors.
const roundInterval = 2 * time.Second

var (
	mentionsRowSecurity = regexp.MustCompile(`(?i)row.level security|row.security`)
	mentionsNullDefault = regexp.MustCompile(`replace\.null\.with\.default|ignore\.default\.for\.nullables`)
)

// reviewCreation reads the response to the creation of a connector. It reports whether the operator has corrected the
// configuration or the database, so that the request must be repeated.
func (p *platform) reviewCreation(c connector, config settings, warnings []string, rejection error) bool {
	message := fmt.Sprint(warnings, rejection)
	if p.bypassRowSecurity(message) {
		return true
	}
	const keepNulls = "value.converter.ignore.default.for.nullables"
	if !mentionsNullDefault.MatchString(message) || config[keepNulls] != nil {
		return false
	}
	p.logf("the operator makes %s keep null values, because of: %s", c.name, message)
	config[keepNulls] = "true"
	for key := range maps.Clone(config) {
		if transform, ok := strings.CutSuffix(key, ".type"); ok && strings.HasPrefix(key, "transforms.") {
			config[transform+".replace.null.with.default"] = "false"
		}
	}
	return true
}

// bypassRowSecurity reports whether a message has made the operator exempt the capture's user from row-level security.
func (p *platform) bypassRowSecurity(message string) bool {
	if !p.operator.hasRowSecurity || !mentionsRowSecurity.MatchString(message) {
		return false
	}
	p.logf("the operator grants BYPASSRLS, because of: %s", message)
	p.source.exec("ALTER ROLE capture BYPASSRLS")
	p.operator.hasRowSecurity = false
	return true
}

// operate looks at the connectors, and makes the decisions that they wait for. An action that fails is repeated in a
// later round, because its cause is still reported.
func (p *platform) operate() {
	o := &p.operator
	if !o.hasRowSecurity && !o.isRecovering || time.Since(o.lastRound) < roundInterval {
		return
	}
	for _, c := range p.connectors {
		if err := p.attempt(func(ctx context.Context) error { return p.decide(ctx, c) }); err != nil {
			p.logf("the operator will try %s again: %v", c.name, err)
		}
	}
	o.lastRound = time.Now()
}

func (p *platform) decide(ctx context.Context, c connector) error {
	e, err := c.explain(ctx)
	if err != nil {
		return err
	}
	report := string(must.Get(json.Marshal(e.Findings)))
	switch {
	case p.bypassRowSecurity(report) || !p.operator.isRecovering:
	case e.Connector.State == api.Stopped:
		p.logf("the operator resumes %s", c.name)
		_, err = c.cluster.request(ctx, http.MethodPut, c.path("/resume"), nil, nil)
	case c.name == captureConnector && strings.Contains(report, "trust_slot"):
		p.logf("the operator accepts the loss that %s reports: %s", c.name, report)
		p.operator.hasAcceptedLoss = true
		_, err = c.cluster.request(ctx, http.MethodPatch, c.path("/config"),
			settings{"offset.mismatch.strategy": "trust_slot"}, nil)
	}
	return err
}

// recoverPipeline waits until orders flow again after a restore. It reports whether the operator has accepted a loss.
func (p *platform) recoverPipeline() (hasAcceptedLoss bool) {
	o := &p.operator
	o.isRecovering, o.hasAcceptedLoss = true, false
	for _, sink := range p.queries {
		p.resumeQuery(sink)
	}
	p.awaitFlow()
	o.isRecovering = false
	if o.hasAcceptedLoss {
		// The decision was about this gap only.
		p.connectorNamed(captureConnector).alter(settings{"offset.mismatch.strategy": nil})
	}
	return o.hasAcceptedLoss
}

// acceptsAlert reports whether an alert of a connector only repeats what the operator knows.
func (p *platform) acceptsAlert(name string) bool {
	return p.operator.restores > 0 && slices.Contains([]string{"source_truncated"}, name)
}
