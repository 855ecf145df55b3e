package admin

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/config"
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
	brokers, err := cl.kadm.ListBrokers(ctx)
	if err != nil {
		return nil, err
	}
	described, err := cl.kadm.DescribeBrokerConfigs(ctx, brokers.NodeIDs()...)
	var failed failures
	failed.add(err, "describe the settings of the brokers")
	for _, broker := range described {
		failed.add(broker.Err, "describe the settings of broker %s", broker.Name)
	}
	found := foreignTierPlugins(described)
	if len(found) > 0 {
		failed = append(failed, withHint(errors.New("the cluster uses features that Moldau does not support yet"),
			"stop using them, or stay with Apache Kafka; see docs/operations/migrate.md"))
	}
	return found, failed.partialError()
}

// foreignTierPlugins returns the plug-ins of tiered storage that the brokers use, and whose formats Moldau cannot read.
func foreignTierPlugins(brokers kadm.ResourceConfigs) []MigrationObstacle {
	builtIn := map[string][]string{
		"remote.log.storage.manager.class.name":  {config.LocalTieredStorageClass, config.AivenStorageClass},
		"remote.log.metadata.manager.class.name": {config.TopicMetadataManagerClass},
	}
	users := map[string][]string{}
	for _, broker := range brokers {
		values := map[string]string{}
		for _, c := range broker.Configs {
			values[c.Key] = c.MaybeValue()
		}
		for key, classes := range builtIn {
			class := values[key]
			if values["remote.log.storage.system.enable"] == "true" && class != "" && !slices.Contains(classes, class) {
				users[class] = append(users[class], "broker "+broker.Name)
			}
		}
	}
	found := []MigrationObstacle{}
	for _, class := range sorts.SortedKeys(users) {
		sorts.Sort(users[class])
		found = append(found, MigrationObstacle{
			"tiered storage with " + class, users[class], "records that exist only in remote storage cannot be read",
		})
	}
	return found
}
