package records

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/browse"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/servicetag"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/schema/serde"
)

const (
	// searchTimeout limits the wait for a connection to a registry that may not exist, because a firewall can drop the
	// packets to its port. It begins again with each address that the search tries, and is longer than the search waits
	// before it tries the next one. It does not limit the wait for a response.
	searchTimeout = 1200 * time.Millisecond
	// recheckInterval is how long a command trusts that the cluster has no topic _schemas.
	recheckInterval = 30 * time.Second
	// sampleTimeout limits the time for reading the newest records of a topic.
	sampleTimeout = 5 * time.Second
)

// registry finds out whether topics have schemas, in a cluster that may have no schema registry.
//
// A registry keeps its schemas in the topic _schemas, which Moldau's registry creates at its first write. If the user
// has not named a registry and the cluster lacks that topic, no topic has a schema. That takes one Metadata request,
// and does not start the node's registry. It is not safe for concurrent use.
type registry struct {
	conn    *cmdline.Connection
	service *cmdline.Service

	ctx     context.Context
	client  *kgo.Client
	schemas *serde.Schemas
	// store is the state of the topic _schemas at the time checkedAt.
	store     storeState
	checkedAt time.Time
	// isOptional is true during a request that the user has not asked for. searchErr is the reason why the search for
	// the registry has failed during such a request. The search is not repeated.
	isOptional bool
	searchErr  error
}

// storeState is what a command knows about the existence of the topic _schemas.
type storeState int

const (
	// storeUnknown means that the command has not asked, or that the user may not describe the topic.
	storeUnknown storeState = iota
	storeAbsent
	storePresent
)

// unknownSchemaError indicates that no registry has said whether a topic has a schema.
type unknownSchemaError struct {
	subject string
	cause   error
	// registryExists is true if there is evidence that the cluster has a registry.
	registryExists bool
}

func (e *unknownSchemaError) Error() string {
	return fmt.Sprintf("cannot tell whether the schema %s exists: %v", e.subject, e.cause)
}

func (e *unknownSchemaError) Unwrap() error { return e.cause }

func (r *registry) open(ctx context.Context, client *kgo.Client) {
	r.ctx, r.client = ctx, client
	r.schemas = serde.NewSchemas(ctx, new(serde.Cache), r.send)
}

// topicSchema returns the schema of the part "key" or "value" of a topic, or nil if it has none. The error is an
// *unknownSchemaError unless the command was canceled.
func (r *registry) topicSchema(topic, part string) (*serde.TopicSchema, error) {
	// A user with a login usually may not describe _schemas, and each attempt would be a denial in the audit log. So
	// ask the registry first for such a user.
	_, auth := r.conn.WithoutLogin()
	if auth == cmdline.AuthNone || r.store == storeAbsent {
		r.checkStore()
	}
	if r.isAbsent() {
		return nil, nil
	}
	r.isOptional = true
	found, err := r.schemas.ForTopic(topic, part)
	r.isOptional = false
	if err == nil || r.ctx.Err() != nil {
		return found, err
	}
	r.checkStore()
	if r.isAbsent() {
		return nil, nil
	}
	status := registryclient.StatusOf(err)
	exists := r.service.IsNamed() || r.service.Address() != "" || r.store == storePresent ||
		status == http.StatusUnauthorized || status == http.StatusForbidden || status >= http.StatusInternalServerError
	return nil, &unknownSchemaError{topic + "-" + part, err, exists}
}

// isAbsent reports whether the cluster is known to have no schemas.
func (r *registry) isAbsent() bool { return r.store == storeAbsent }

// isOffered reports whether a broker may have a built-in registry, which this machine need not be able to reach.
func (r *registry) isOffered() bool {
	directory, err := servicetag.Describe(r.ctx, r.client)
	_, isListed := directory.Services["registry"]
	return isListed || err != nil && !errors.Is(err, servicetag.ErrUnsupported)
}

// checkStore updates r.store if it is too old. It does nothing if the user has named a registry, which may keep its
// schemas elsewhere.
func (r *registry) checkStore() {
	if r.service.IsNamed() || time.Since(r.checkedAt) < recheckInterval {
		return
	}
	r.store, r.checkedAt = storeUnknown, time.Now()
	req := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(kafka.SchemasTopic)}}}
	resp, err := req.RequestWith(r.ctx, r.client)
	if err != nil || len(resp.Topics) != 1 {
		return
	}
	switch resp.Topics[0].ErrorCode {
	case kerr.UnknownTopicOrPartition.Code:
		r.store = storeAbsent
	case kerr.TopicAuthorizationFailed.Code:
	default:
		r.store = storePresent
	}
}

var errNoConnection = errors.New("found no schema registry: the connection to its port has timed out")

// send is the registryclient.Transport of r.schemas.
func (r *registry) send(ctx context.Context, method, target string, body []byte, out any) error {
	if !r.isOptional || r.service.IsNamed() || r.service.Address() != "" {
		return r.service.Send(ctx, method, target, body, out)
	}
	if r.searchErr != nil {
		return r.searchErr
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var isConnected atomic.Bool
	timer := time.AfterFunc(time.Hour, func() {
		if !isConnected.Load() {
			cancel(errNoConnection)
		}
	})
	defer timer.Stop()
	if r.store != storePresent {
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
			GetConn: func(string) { timer.Reset(searchTimeout) },
			GotConn: func(httptrace.GotConnInfo) { isConnected.Store(true) },
		})
	}
	err := r.service.Send(ctx, method, target, body, out)
	if err != nil && errors.Is(context.Cause(ctx), errNoConnection) {
		err = errNoConnection
	}
	if r.service.Address() == "" {
		r.searchErr = err
	}
	return err
}

// countSchemaIDs reads the newest records of a topic. It returns how many of them have a key or value, as selected by
// part, and how many of those begin like a schema ID. Both are 0 if the user may not read the topic.
func (r *registry) countSchemaIDs(topic, part string) (total, withID int) {
	const maxRecords = 100
	ctx, cancel := context.WithTimeout(r.ctx, sampleTimeout)
	defer cancel()
	side, err := connectTo(ctx, browse.New(0), r.conn, topic)
	if err != nil {
		return 0, 0
	}
	defer side.Conn.Close()
	from, _ := browse.ParsePosition("-10", time.Now()) // The position is valid.
	reader, err := side.Conn.Open(ctx, browse.Query{
		Topic: topic, From: from, Uncommitted: true, Limit: maxRecords,
		Render: func(record *kgo.Record) ([]byte, error) {
			if *serde.Part(record, part) != nil {
				total++
			}
			if _, hasID := serde.SchemaID(record, part); hasID {
				withID++
			}
			return []byte{}, nil
		},
	})
	if err != nil {
		return 0, 0
	}
	defer reader.Close()
	_ = reader.Each(func([]byte) error { return nil }) // After an error, the records so far are the only evidence.
	return total, withID
}
