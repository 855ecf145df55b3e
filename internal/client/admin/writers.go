package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension/historytag"
)

// maxQueriedTopics is the number of topics that a query for writers names. Beyond it, the query is for all topics.
const maxQueriedTopics = 500

var (
	errWritersUnsupported = errors.New("only brokers of Moldau after 0.2 report them")
	errTooManyWriters     = errors.New("there are too many to list")
)

// ListWriters returns the clients that have recently written to the topics, by topic. No topics stands for all that the
// user may describe, and the result may have more topics than were asked for. It needs the Describe permission on the
// cluster. A broker that does not report its writers is a partial failure, unless no broker does.
func (cl *Client) ListWriters(ctx context.Context, topics ...string) (_ map[string][]historytag.Writer, err error) {
	defer convertError(&err)
	brokers, err := cl.kadm.ListBrokers(ctx)
	if err != nil {
		return nil, err
	}
	query := historytag.Query{Writers: &historytag.WritersQuery{}}
	if len(topics) <= maxQueriedTopics {
		query.Writers.Topics = topics
	}
	reports, errs := make([]map[string][]historytag.Writer, len(brokers)), make([]error, len(brokers))
	var wg sync.WaitGroup
	for i, b := range brokers {
		wg.Go(func() { reports[i], errs[i] = cl.readWriters(ctx, b.NodeID, query) })
	}
	wg.Wait()
	writers := map[string][]historytag.Writer{}
	var failed failures
	for i, b := range brokers {
		failed.add(errs[i], "broker %d", b.NodeID)
		for topic, reported := range reports[i] {
			writers[topic] = mergeWriters(writers[topic], reported)
		}
	}
	if len(failed) == len(brokers) && len(writers) == 0 {
		return nil, cmp.Or(errs...)
	}
	return writers, failed.partialError()
}

func (cl *Client) readWriters(
	ctx context.Context, broker int32, query historytag.Query,
) (map[string][]historytag.Writer, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	historytag.Put(&req.UnknownTags, query)
	resp, err := req.RequestWith(ctx, cl.kgo.Broker(int(broker)))
	if err != nil {
		return nil, err
	}
	switch history, _ := historytag.Get[historytag.History](&resp.UnknownTags); {
	case history.Writers == nil:
		return nil, errWritersUnsupported
	case history.Writers.IsDenied:
		return nil, client.ExplainError(kerr.ClusterAuthorizationFailed, "")
	case history.Writers.IsTruncated:
		return history.Writers.Topics, errTooManyWriters
	default:
		return history.Writers.Topics, nil
	}
}

// mergeWriters adds the writers that one broker has reported for a topic to those of the other brokers.
func mergeWriters(all, reported []historytag.Writer) []historytag.Writer {
	for _, w := range reported {
		i := slices.IndexFunc(all, func(known historytag.Writer) bool {
			return known.ClientID == w.ClientID && known.Principal == w.Principal
		})
		if i < 0 {
			all = append(all, w)
		} else {
			all[i].Rate, all[i].Ago = all[i].Rate+w.Rate, min(all[i].Ago, w.Ago)
		}
	}
	return all
}

// ClusterPermissions returns a predicate that reports whether the user may perform an operation on the cluster. Unlike
// a request that is denied, it adds nothing to the audit log. Without the Describe permission, it reports false for
// every operation.
func (cl *Client) ClusterPermissions(ctx context.Context) (may func(kmsg.ACLOperation) bool, err error) {
	defer convertError(&err)
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, cl.kgo)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	return func(op kmsg.ACLOperation) bool { return resp.ClusterAuthorizedOperations&(1<<op) != 0 }, nil
}
