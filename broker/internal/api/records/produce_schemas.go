package records

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/schema/validation"
)

// schemaCheck is the result of validating the schema IDs in one batch of a Produce request.
type schemaCheck struct {
	topic string
	// rules holds the topic's schema validation settings. It is nil if the batch needs no validation.
	rules *config.SchemaValidation
	batch record.Batch
	validation.Findings
	// err is set if schema validation could not be completed. Findings must then be ignored.
	err error
}

// registryTimeout is the maximum time that a Produce request waits for the schema registry to parse schemas and to read
// the latest records of the _schemas topic.
const registryTimeout = 5 * time.Second

// checkSchemas validates the schema IDs in batches for topics that have schema validation enabled, and then calls next.
// If the local schema registry must first catch up to find an ID, checkSchemas returns immediately and continues on
// another goroutine.
func (p *produceRequest) checkSchemas(ctx context.Context, next func(*produceRequest, context.Context)) {
	if !p.collectSchemaChecks() {
		next(p, ctx)
		return
	}
	producer := fair.Client{Principal: p.rc.Principal}
	bounded, cancel := context.WithTimeout(fair.NewContext(ctx, producer), registryTimeout)
	inspector, err := p.handlers.Inspector()
	if !p.validateSchemaIDs(bounded, inspector, err) {
		cancel()
		next(p, ctx)
		return
	}
	// Wait in the background for the schema registry to catch up. Each connection has at most one such goroutine, and
	// ctx is canceled when the connection closes.
	go func() {
		defer cancel()
		p.validateSchemaIDs(bounded, inspector, inspector.CatchUp(bounded))
		next(p, ctx)
	}()
}

// collectSchemaChecks sets write.schema for the batches that need schema validation, and reports whether there are any.
// A topic without validation costs only one replica lookup.
func (p *produceRequest) collectSchemaChecks() (hasChecks bool) {
	var unchecked *kmsg.ProduceRequestTopic
	for i := range p.writes {
		w := &p.writes[i]
		if w.err != nil || w.topic == unchecked {
			continue
		}
		r, err := p.handlers.Replicas.Replica(w.tp)
		if err != nil {
			continue
		}
		name, rules := p.schemaRules(r)
		if !rules.Enabled() {
			unchecked = w.topic
		} else if batch, err := record.ReadProduce(w.records, p.req.Version); err == nil {
			w.schema = &schemaCheck{topic: name, rules: rules, batch: batch}
			w.schema.NeedsCatchUp = true
			hasChecks = true
		}
	}
	return hasChecks
}

// validateSchemaIDs validates the schema IDs of the batches that still need validation. It reports whether any batch
// must be validated again once the local schema registry has read the latest schemas. If registryErr is not nil,
// nothing is validated, and the batches fail with that error.
func (p *produceRequest) validateSchemaIDs(
	ctx context.Context, inspector validation.Inspector, registryErr error,
) (inconclusive bool) {
	if registryErr != nil {
		registryErr = fmt.Errorf("the topic %s cannot be read: %w", kafka.SchemasTopic, registryErr)
	}
	for i := range p.writes {
		if in := p.writes[i].schema; in != nil && in.NeedsCatchUp {
			in.err = registryErr
			if registryErr == nil {
				in.Findings, in.err = inspector.Inspect(ctx, in.topic, in.rules, in.batch)
				inconclusive = inconclusive || in.NeedsCatchUp
			}
		}
	}
	return inconclusive
}

// schemaError returns an error if schema validation forbids appending a write. A batch that could not be validated
// gets an error that every producer retries, unless the broker has no schema registry at all.
//
// Differs from Kafka: a topic can reject records that have no valid schema ID, through configs such as
// confluent.value.schema.validation. Kafka does not have these configs, so DescribeConfigs lists them only where they
// are set.
func (p *produceRequest) schemaError(w *write, r *replica.Replica) ([]record.RecordError, error) {
	_, rules := p.schemaRules(r)
	if !rules.Enabled() {
		return nil, nil
	}
	var in schemaCheck
	if w.schema != nil {
		in = *w.schema
	}
	if in.err == nil {
		r.Stats().InvalidSchemaRecords.Add(int64(in.Count))
	}
	switch {
	case rules.OnlyCounts:
	case in.rules == nil:
		return nil, kafka.Errorf(kerr.NotEnoughReplicas,
			"Schema validation was just enabled for the partition. Retry the request.")
	case errors.Is(in.err, validation.ErrNoRegistry):
		return nil, kafka.Errorf(kerr.InvalidRecord,
			"Schema ids cannot be checked, because %v. Disable the schema validation of %s.",
			validation.ErrNoRegistry, in.topic)
	case in.err != nil:
		return nil, kafka.Errorf(kerr.NotEnoughReplicas, "Schema ids cannot be checked while %v", in.err)
	case in.Count > 0:
		return in.Errors, kafka.Errorf(kerr.InvalidRecord, "%s (%d of %d records fail the schema validation of %s)",
			in.Errors[0].Message, in.Count, in.batch.Count(), in.topic)
	}
	return nil, nil
}
