package records

import (
	"context"
	"fmt"
	"time"

	"moldau.dev/moldau/internal/schema/validation"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// inspection is what has been found of the schema ids in one batch of a request.
type inspection struct {
	topic string
	// rules is nil if the batch has not been looked at.
	rules *config.SchemaValidation
	batch record.Batch
	validation.Findings
	// err is why the findings cannot be trusted.
	err error
}

// registryTimeout bounds how long a request waits for the registry to parse schemas and to catch up.
const registryTimeout = 5 * time.Second

// inspect has the batches judged whose topics check schema ids, and goes on with next. It returns
// earlier only if one has an id that this node may not have heard of yet.
func (p *production) inspect(ctx context.Context, next func(*production, context.Context)) {
	if p.collectInspections(); len(p.inspections) == 0 {
		next(p, ctx)
		return
	}
	producer := fair.Client{Principal: p.rc.Principal}
	bounded, cancel := context.WithTimeout(fair.NewContext(ctx, producer), registryTimeout)
	inspector, err := p.handlers.Inspector()
	if !p.settleDoubts(bounded, inspector, err) {
		cancel()
		next(p, ctx)
		return
	}
	go func() { // At most one for a connection, and ctx ends with that.
		defer cancel()
		p.settleDoubts(bounded, inspector, inspector.CatchUp(bounded))
		next(p, ctx)
	}()
}

// collectInspections costs a topic that checks nothing one look at a replica.
func (p *production) collectInspections() {
	first := 0
	for i, topic := range p.topics {
		partitions := p.req.Topics[i].Partitions
		for j := 0; j < len(partitions) && topic.err == nil; j++ {
			r, err := p.handlers.Replicas.Replica(kafka.TopicPartition{Topic: topic.name, Partition: partitions[j].Partition})
			if err != nil {
				continue
			}
			rules := &r.Log().Config().Schemas
			if !rules.Enabled() {
				break
			}
			if batch, err := record.ReadProduce(partitions[j].Records, p.req.Version); err == nil {
				p.inspections = append(p.inspections, make([]inspection, first+j+1-len(p.inspections))...)
				p.inspections[first+j] = inspection{topic: topic.name, rules: rules, batch: batch, Findings: validation.Findings{Doubtful: true}}
			}
		}
		first += len(partitions)
	}
}

// settleDoubts judges the batches that are in doubt, unless the registry has failed, and reports whether any still is.
func (p *production) settleDoubts(ctx context.Context, inspector validation.Inspector, failure error) (doubtful bool) {
	if failure != nil {
		failure = fmt.Errorf("the topic %s cannot be read: %w", kafka.SchemasTopic, failure)
	}
	for i := range p.inspections {
		if in := &p.inspections[i]; in.Doubtful {
			if in.err = failure; failure == nil {
				in.Findings, in.err = inspector.Inspect(ctx, in.topic, in.rules, in.batch)
				doubtful = doubtful || in.Doubtful
			}
		}
	}
	return doubtful
}

// schemaVerdict tells why the batch that is next must not be appended. What could not be checked
// gets an error after which every producer tries again.
//
// Differs from Kafka: it does not check schema ids, and has none of the keys that ask for it
// (confluent.value.schema.validation and the like). They are described only where they are set.
func (p *production) schemaVerdict(r *replica.Replica) ([]record.RecordError, error) {
	rules := &r.Log().Config().Schemas
	if !rules.Enabled() {
		return nil, nil
	}
	var in inspection
	if next := len(p.appended); next < len(p.inspections) {
		in = p.inspections[next]
	}
	if in.err == nil {
		r.Stats().InvalidSchemaRecords.Add(int64(in.Count))
	}
	switch {
	case rules.OnlyCounts:
	case in.rules == nil:
		return nil, kafka.Errorf(kerr.NotEnoughReplicas, "The partition has just begun to check schema ids: try again")
	case in.err != nil:
		return nil, kafka.Errorf(kerr.NotEnoughReplicas, "Schema ids cannot be checked while %v", in.err)
	case in.Count > 0:
		return in.Errors, kafka.Errorf(kerr.InvalidRecord, "%s (%d of %d records fail the schema validation of %s)", in.Errors[0].Message, in.Count, in.batch.Count(), in.topic)
	}
	return nil, nil
}
