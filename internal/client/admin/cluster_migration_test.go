package admin

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/kafka/config"
)

func TestOnlyForeignTierPluginsBlockMigration(t *testing.T) {
	for _, c := range []struct {
		enabled, storage, metadata string
		want                       int
	}{
		{"true", config.AivenStorageClass, config.TopicMetadataManagerClass, 0},
		{"true", config.LocalTieredStorageClass, config.TopicMetadataManagerClass, 0},
		{"true", "com.example.Storage", config.TopicMetadataManagerClass, 1},
		{"true", "com.example.Storage", "com.example.Metadata", 2},
		{"false", "com.example.Storage", "com.example.Metadata", 0},
	} {
		found := foreignTierPlugins(kadm.ResourceConfigs{{Name: "1", Configs: []kadm.Config{
			{Key: "remote.log.storage.system.enable", Value: &c.enabled},
			{Key: "remote.log.storage.manager.class.name", Value: &c.storage},
			{Key: "remote.log.metadata.manager.class.name", Value: &c.metadata},
		}}})
		if len(found) != c.want {
			t.Errorf("%+v: got %v", c, found)
		}
	}
}
