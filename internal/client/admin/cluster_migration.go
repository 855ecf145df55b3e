package admin

import (
	"context"
	"errors"
	"slices"
	"strings"
)

// MigrationObstacle is a feature that a cluster uses and Moldau does not support.
type MigrationObstacle struct {
	Feature string   `json:"feature"`
	UsedBy  []string `json:"usedBy"`
	Effect  string   `json:"effect"`
}

// CheckMigration returns the features that an Apache Kafka cluster uses and Moldau does not support. The error is of
// kind ErrPartial if there is such a feature, or if a check failed.
func (cl *Client) CheckMigration(ctx context.Context) (_ []MigrationObstacle, err error) {
	defer convertError(&err)
	found := []MigrationObstacle{}
	var failed failures
	for _, check := range []struct {
		what, effect string
		users        func(context.Context) ([]string, error)
	}{
		{
			"tiered storage", "records that exist only in remote storage cannot be read",
			cl.topicsWith("remote.storage.enable", "true"),
		},
	} {
		users, err := check.users(ctx)
		failed.add(err, "look for %s", check.what)
		slices.Sort(users)
		if len(users) > 0 {
			found = append(found, MigrationObstacle{check.what, slices.Compact(users), check.effect})
		}
	}
	if len(found) > 0 {
		failed = append(failed, withHint(errors.New("the cluster uses features that Moldau does not support yet"),
			"stop using them, or stay with Apache Kafka; see docs/operations/migrate.md"))
	}
	return found, failed.partialError()
}

// topicsWith returns a function that lists topics by configuration. It selects the non-internal topics whose setting
// for the given key contains the given value as a substring.
func (cl *Client) topicsWith(key, value string) func(context.Context) ([]string, error) {
	return func(ctx context.Context) (names []string, err error) {
		topics, err := cl.kadm.ListTopics(ctx)
		if err != nil {
			return nil, err
		}
		described, err := cl.kadm.DescribeTopicConfigs(ctx, topics.Names()...)
		for _, topic := range described {
			err = errors.Join(err, topic.Err)
			for _, c := range topic.Configs {
				if c.Key == key && strings.Contains(c.MaybeValue(), value) {
					names = append(names, topic.Name)
				}
			}
		}
		return names, err
	}
}
