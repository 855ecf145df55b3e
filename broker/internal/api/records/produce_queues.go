package records

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/delay"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/record"
)

// checkHeaders validates a batch for a queue or a delay topic. It returns the append time in Unix milliseconds, or 0
// if the log may choose it.
//
// Differs from Kafka: a topic with moldau.queue.enable or moldau.delay.target validates the headers deliver-at,
// deliver-after and expires-at. Producer IDs whose first byte is 0x5d are reserved for delayed deliveries.
func (p *produceRequest) checkHeaders(r *replica.Replica, b record.Batch) (int64, []record.RecordError, error) {
	switch check := r.Log().Mode().Headers; {
	case extension.IsDelayProducer(b.ProducerID()):
		return 0, nil, kafka.Errorf(kerr.InvalidRecord, "the producer ID is reserved: get one with InitProducerId")
	case check == config.HeadersIgnored:
		return 0, nil, nil
	case check == config.HeadersImmediate:
		bad, err := delay.CheckQueued(r.TopicPartition().Topic, b)
		p.handlers.Delays.LogRejection(r.TopicPartition(), err)
		return 0, bad, err
	case !p.mayWrite(r.Log().Config().Queue.DelayTarget):
		return 0, nil, kafka.Errorf(kerr.TopicAuthorizationFailed,
			"writing to a delay topic also needs WRITE on the topic in its moldau.delay.target")
	}
	p.extraWait = max(p.extraWait, p.handlers.Delays.Throttle(r)) // The index may have to catch up.
	admission, bad, err := p.handlers.Delays.Admit(r, b)
	p.handlers.Delays.LogRejection(r.TopicPartition(), err)
	if err == nil {
		p.extraBytes += max(0, admission.Size-len(b)) // The records are delivered without compression.
	}
	return admission.AppendMs, bad, err
}

// mayWrite reports whether the client may write to the target of a delay topic. A connector or a query has checked only
// that its user may write to the delay topic, so that user is checked too.
func (p *produceRequest) mayWrite(target string) bool {
	rc := p.rc
	// The claim can only restrict the client, so it also counts for a service without CLUSTER_ACTION. A user without an
	// address has only the ACLs for all hosts.
	if user := rc.Conn.ClaimedUser; user.Principal != "" {
		rc.Principal = user.Principal
		rc.ClientHost = user.Addr.Unmap().String()
	}
	return p.rc.Authorize(kmsg.ACLOperationWrite, request.Topic(target)) == nil &&
		rc.Allows(kmsg.ACLOperationWrite, request.Topic(target))
}

// schemaRules returns the topic whose schemas the records for a replica must match, and its settings.
func (p *produceRequest) schemaRules(r *replica.Replica) (string, *config.SchemaValidation) {
	c := r.Log().Config()
	isScheduled := r.Log().Mode().Headers == config.HeadersScheduled
	if isScheduled && p.rc.Allows(kmsg.ACLOperationWrite, request.Topic(c.Queue.DelayTarget)) {
		return c.Queue.DelayTarget, &p.handlers.TopicConfig(c.Queue.DelayTarget).Schemas
	}
	return r.TopicPartition().Topic, &c.Schemas
}
