package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/lag"
)

// QueueStatus counts the records of a share group by state. A nil count is unknown.
type QueueStatus struct {
	Group  string   `json:"group"`
	Topics []string `json:"topics"`
	// Waiting records can be delivered now, InFlight records are locked by a member, and Retrying records wait for the
	// end of a back-off. Their sum is the group's lag.
	Waiting  *int64 `json:"waiting"`
	InFlight *int64 `json:"inFlight"`
	Retrying *int64 `json:"retrying"`
	// Scheduled counts the records in DelayTopics, which deliver to the group's topics.
	Scheduled   *int64       `json:"scheduled"`
	DelayTopics []DelayTopic `json:"delayTopics"`
	// Expired counts the records that the group has ever skipped because they had expired.
	Expired *int64 `json:"expired"`
	// OldestAgeMs is the age of the oldest record that counts toward the lag.
	OldestAgeMs *int64 `json:"oldestAgeMs"`
	// DeadLetterProblems holds the reasons why failed records do not reach the dead-letter topic. The letters in that
	// topic are then not all dead records. The brokers report them only with DescribeConfigs on the group.
	DeadLetterProblems []string `json:"deadLetterProblems"`
}

// DescribeQueue returns the status of a share group. It needs Describe on the group and Read on its topics. An
// unavailable partition is a partial failure, and makes the counts unknown. A topic that the user may not describe
// also makes them unknown, with a warning. ListDeadLetters counts the dead letters.
func (cl *Client) DescribeQueue(ctx context.Context, group string) (_ *QueueStatus, err error) {
	defer convertError(&err)
	g, err := cl.findShareGroup(ctx, group)
	if err != nil {
		return nil, err
	}
	o, err := cl.observe(ctx, g)
	if err != nil {
		return nil, err
	}
	q := &QueueStatus{
		Group: group, Topics: nonNil(sorts.SortedKeys(o.partitions)), DelayTopics: []DelayTopic{},
		OldestAgeMs: lag.Explain(&o.Group, lag.DefaultTolerance).TimeLagMs, DeadLetterProblems: []string{},
	}
	failed := slices.Concat(q.countRecords(o.Partitions), cl.countScheduled(ctx, q))
	if o.HasHiddenTopics {
		cl.warnf("the counts are unknown, because %s", lag.HiddenTopicsReason)
	}
	if o.HasHiddenTopics || len(o.Partitions) == 0 {
		q.Waiting, q.InFlight, q.Retrying, q.Scheduled, q.Expired = nil, nil, nil, nil, nil
	}
	return q, failed.partialError()
}

// countScheduled sets DelayTopics and Scheduled. A hidden delay topic is no failure, because another user may own it.
func (cl *Client) countScheduled(ctx context.Context, q *QueueStatus) (failed failures) {
	delays, hiddenTargets, err := cl.listDelayTopics(ctx)
	failed.add(err, "count the scheduled records")
	var scheduled int64
	for _, d := range delays {
		if slices.Contains(q.Topics, d.Target) {
			q.DelayTopics = append(q.DelayTopics, d)
			scheduled += d.Waiting
			if d.IsPartial {
				failed.add(errors.New("a partition has no leader that responds"), "count the records of %s", d.Topic)
			}
		}
	}
	if i := slices.IndexFunc(q.Topics, func(topic string) bool { return hiddenTargets[topic] }); i >= 0 {
		cl.warnf("the scheduled records are unknown, because you may not describe a delay topic of %s", q.Topics[i])
	} else if len(failed) == 0 {
		q.Scheduled = &scheduled
	}
	return failed
}

// countRecords sets the counts that the leaders of the partitions report. It returns the unavailable partitions.
func (q *QueueStatus) countRecords(partitions []*lag.Partition) (failed failures) {
	var waiting, inFlight, retrying, expired int64
	hasExpired := true
	for _, p := range partitions {
		switch {
		case p.Problem != "":
			failed.add(errors.New(p.Problem), "count the records of %s-%d", p.Topic, p.Index)
		case p.Queue != nil:
			waiting += max(0, p.Lag()-p.Queue.Acquired-p.Queue.Retrying)
			inFlight += p.Queue.Acquired
			retrying += p.Queue.Retrying
			expired += p.Queue.ExpiredRecords
		default: // The leader has not reported the group's state.
			waiting += p.Lag()
			hasExpired = hasExpired && p.Committed <= 0
		}
		if problem := p.DeadLetterProblem; problem != "" && !slices.Contains(q.DeadLetterProblems, problem) {
			q.DeadLetterProblems = append(q.DeadLetterProblems, problem)
		}
	}
	if len(failed) > 0 {
		return failed
	}
	q.Waiting, q.InFlight, q.Retrying = &waiting, &inFlight, &retrying
	if hasExpired {
		q.Expired = &expired
	}
	return nil
}

func (cl *Client) findShareGroup(ctx context.Context, name string) (*client.Group, error) {
	groups, failed, err := cl.selectGroups(ctx, GroupSelection{Selection{Names: []string{name}}, client.ShareGroup})
	if err = firstError(err, failed); err != nil {
		return nil, err
	}
	return groups[0], nil
}

// settingsOf returns the effective settings of a resource.
func (cl *Client) settingsOf(
	ctx context.Context, kind kmsg.ConfigResourceType, name string,
) (map[string]string, error) {
	entries, err := cl.entriesOf(ctx, ConfigResource{kind, name})
	return configValues(entries), err
}

func (cl *Client) entriesOf(ctx context.Context, r ConfigResource) ([]ConfigEntry, error) {
	described, rejected, err := cl.sendDescribeConfigs(ctx, new(kmsg.DescribeConfigsRequest), nil, []ConfigResource{r})
	var failed failures
	failed.add(cmp.Or(err, rejected[r]), "describe the settings of %s", r)
	return described[r], firstError(nil, failed)
}

// requestLike returns a request for a topic with the partition count, the durability and the size limit of model. It
// also returns all settings of model.
func (cl *Client) requestLike(
	ctx context.Context, model, name string, configs ...Config,
) (req CreateTopicsRequest, settings map[string]string, err error) {
	if err := cl.checkResourceExists(ctx, ConfigResource{kmsg.ConfigResourceTypeTopic, model}); err != nil {
		return req, nil, err
	}
	t, err := client.DescribeTopic(ctx, cl.kgo, model, false)
	if err != nil || len(t.Partitions) == 0 {
		return req, nil, cmp.Or(err, errNoLeader())
	}
	replicas := len(t.Partitions[0].Replicas)
	for _, p := range t.Partitions {
		replicas = min(replicas, len(p.Replicas)) // A partition has additional replicas while it moves.
	}
	entries, err := cl.entriesOf(ctx, ConfigResource{kmsg.ConfigResourceTypeTopic, model})
	for _, e := range entries {
		// If model follows the default, backups must begin to cover both topics when the cluster gets a store.
		isOwnTiering := e.Key == "remote.storage.enable" && e.SourceCode == kmsg.ConfigSourceDynamicTopicConfig
		if e.Key == minISR || e.Key == "max.message.bytes" || isOwnTiering {
			configs = append(configs, Config{e.Key, e.Value})
		}
	}
	return CreateTopicsRequest{
		Names: []string{name}, Partitions: int32(len(t.Partitions)), ReplicationFactor: int16(replicas),
		Configs: configs, IfNotExists: true,
	}, configValues(entries), err
}

// newProducer returns a client that writes each record to the partition that the record names.
func (cl *Client) newProducer(opts ...kgo.Opt) (*kgo.Client, error) {
	if cl.opts.NewClient == nil {
		return nil, invalidf("the operation writes records, and needs Options.NewClient")
	}
	return cl.opts.NewClient(append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

// Content is the key or the value of a listed record. A nil *Content stands for null.
type Content struct {
	// Text holds valid UTF-8, and Base64 any other bytes.
	Text   string `json:"text"`
	Base64 []byte `json:"base64,omitempty"`
	// IsTruncated reports whether the content exceeds the size that the request allows.
	IsTruncated bool `json:"truncated,omitempty"`
	// IsMasked reports whether the console hides the content.
	IsMasked bool `json:"masked,omitempty"`
}

// newContent copies data, or its first maxSize bytes if maxSize is positive.
func newContent(data []byte, maxSize int) *Content {
	if data == nil {
		return nil
	}
	isText, c := utf8.Valid(data), &Content{IsTruncated: maxSize > 0 && len(data) > maxSize}
	if c.IsTruncated {
		data = data[:maxSize]
	}
	if isText {
		c.Text = string(bytes.ToValidUTF8(data, nil))
	} else {
		c.Base64 = bytes.Clone(data)
	}
	return c
}
