package console

import (
	"context"
	"encoding/base64"
	"errors"
	"net/http"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/service"
)

const (
	// A queue's page lists this many records, with this many bytes of each key and value.
	maxQueueRecords, maxQueueContentSize = 100, 256
	// maxDeadLetterOffsets is the size of the largest dead-letter topic that the console reads.
	maxDeadLetterOffsets = 100_000
)

const noDeadLettersNotice notice = "This group has no dead-letter topic, so it skips the records that fail.\n" +
	"To keep them, set errors.deadletterqueue.topic.name for the group. See docs/guides/queues.md."

func describeQueue(ctx context.Context, c *call) (any, error) {
	return objectResult(c.admin.DescribeQueue(ctx, c.args[0]))
}

func (c *call) letterSelection() admin.DeadLetterSelection {
	return admin.DeadLetterSelection{
		Group: c.args[0], IDs: c.list("id"), Reasons: c.list("reason"), MaxOffsets: maxDeadLetterOffsets,
	}
}

func listDeadLetters(ctx context.Context, c *call) (any, error) {
	list, err := c.admin.ListDeadLetters(ctx, admin.ListDeadLettersRequest{
		DeadLetterSelection: c.letterSelection(), All: c.bool("all"),
		Limit: maxQueueRecords, MaxSize: maxQueueContentSize,
	})
	if errors.Is(err, admin.ErrNoDeadLetterTopic) {
		return noDeadLettersNotice, nil
	} else if err != nil {
		return nil, err
	}
	for _, l := range list.Letters {
		c.mask(l.Key, l.Value, list.Topic, l.Source.Topic)
	}
	return list, nil
}

// mask hides the whole key or value of a record if one of the topics has a mask for any of its fields.
func (c *call) mask(key, value *admin.Content, topics ...string) {
	for part, content := range map[string]*admin.Content{"key": key, "value": value} {
		for _, topic := range topics {
			if content != nil && c.hasMask(topic, part) {
				*content = admin.Content{IsMasked: true}
			}
		}
	}
}

func redrive(ctx context.Context, c *call) (any, error) {
	sel := c.letterSelection()
	if c.bool("all") == (len(sel.IDs)+len(sel.Reasons) > 0) {
		return nil, invalidf("select dead letters with either --id, --reason or --all")
	}
	return objectResult(c.admin.Redrive(ctx, admin.RedriveRequest{DeadLetterSelection: sel}))
}

// delayedKey returns the key that the request names, or nil. It fails if keys are masked, because the response would
// confirm a guess.
func (c *call) delayedKey(ctx context.Context) ([]byte, error) {
	if !c.query.Has("key") && !c.query.Has("key-base64") {
		return nil, nil
	}
	topics, err := c.admin.ListDelayTopics(ctx, c.args[0])
	if err != nil {
		return nil, err
	}
	for _, t := range topics {
		if c.hasMask(t.Topic, "key") || c.hasMask(t.Target, "key") {
			return nil, service.Errorf(http.StatusForbidden,
				"The keys of %s are masked: only users in moldau.http.unmasked.users may select one", t.Topic)
		}
	}
	if c.query.Has("key") {
		return []byte(c.text("key")), nil
	}
	key, err := base64.StdEncoding.DecodeString(c.text("key-base64"))
	if err != nil {
		return nil, invalidf("--key-base64: %v", err)
	}
	return key, nil
}

func listDelayed(ctx context.Context, c *call) (any, error) {
	key, err := c.delayedKey(ctx)
	if err != nil {
		return nil, err
	}
	return c.delayedResult(c.admin.ListDelayed(ctx, admin.ListDelayedRequest{
		Topic: c.args[0], Key: key, Limit: maxQueueRecords, MaxSize: maxQueueContentSize,
	}))
}

func cancelDelayed(ctx context.Context, c *call) (any, error) {
	key, err := c.delayedKey(ctx)
	if err != nil {
		return nil, err
	}
	if key == nil {
		return nil, invalidf("name the record with --key or --key-base64")
	}
	return c.delayedResult(c.admin.CancelDelayed(ctx, c.args[0], key))
}

func (c *call) delayedResult(records []admin.DelayedRecord, err error) (any, error) {
	for _, r := range records {
		c.mask(r.Key, r.Value, r.Topic, r.Target)
	}
	return listResult(records, err)
}
