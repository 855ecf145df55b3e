package mongodb

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
)

const overridePrefix = "topic.override."

func sinkSettings() []connect.Setting {
	return slices.Concat(sharedSettings("mongodb://localhost:27017"), topicSettings(), []connect.Setting{
		{Name: overridePrefix + "*", Doc: "A setting for one topic, in the form topic.override.TOPIC.SETTING."},
		unsupported("csfle.enabled", "false"), ignored("csfle.*"),
	})
}

// topicSettings returns the settings that can be overridden for a topic.
func topicSettings() []connect.Setting {
	chain := classSetting("post.processor.chain", "sink.processor", `DocumentIdAdder NullFieldValueRemover
		AllowListKeyProjector AllowListValueProjector BlockListKeyProjector BlockListValueProjector
		WhitelistKeyProjector WhitelistValueProjector BlacklistKeyProjector BlacklistValueProjector
		field.renaming.RenameByMapping`,
		"The steps that change a document before it is written. DocumentIdAdder comes first unless it is listed.")
	chain.Type = connect.SettingList
	handler := classSetting("change.data.capture.handler", "sink.cdc", `mongodb.ChangeStreamHandler
		debezium.rdbms.RdbmsHandler debezium.rdbms.postgres.PostgresHandler debezium.rdbms.mysql.MysqlHandler`,
		"The format of change events to apply. It replaces the post processors and the strategies.")
	handler.Default, handler.Values = "", append(handler.Values, "")
	settings := []connect.Setting{
		{Name: "database", Doc: "The database to write to."},
		{Name: "collection", Doc: "The collection to write to. The default is the name of the topic."},
		classSetting("namespace.mapper", "sink.namespace.mapping", "DefaultNamespaceMapper FieldPathNamespaceMapper",
			"With FieldPathNamespaceMapper, fields of the record name the database and the collection."),
		boolSetting("namespace.mapper.error.if.invalid", "false",
			"Reject a record without such a field, instead of using the settings database and collection."),
		classSetting("document.id.strategy", "sink.processor.id.strategy", `BsonOidStrategy KafkaMetaDataStrategy
			FullKeyStrategy ProvidedInKeyStrategy ProvidedInValueStrategy PartialKeyStrategy PartialValueStrategy
			UuidStrategy UuidProvidedInKeyStrategy UuidProvidedInValueStrategy`,
			"The origin of the _id of a document that has none."),
		boolSetting("document.id.strategy.overwrite.existing", "false", "Also replace an _id that the value has."),
		{
			Name: "document.id.strategy.uuid.format", Default: "string", Values: []string{"string", "binary"},
			Doc: "The type of the IDs of UuidStrategy.",
		},
		classSetting(
			"writemodel.strategy",
			"sink.writemodel.strategy",
			`DefaultWriteModelStrategy ReplaceOneDefaultStrategy
			InsertOneDefaultStrategy UpdateOneDefaultStrategy UpdateOneTimestampsStrategy ReplaceOneBusinessKeyStrategy
			UpdateOneBusinessKeyTimestampStrategy DeleteOneDefaultStrategy DeleteOneBusinessKeyStrategy`,
			"The operation for a record. The default replaces the document with the same _id, or else inserts it.",
		),
		boolSetting("delete.on.null.values", "false", "Delete the document of a tombstone."),
		classSetting(
			"delete.writemodel.strategy",
			"sink.writemodel.strategy",
			"DeleteOneDefaultStrategy DeleteOneTombstoneBusinessKeyStrategy",
			"How the document of a tombstone is found.",
		),
		chain,
		handler,
		{
			Name: "field.renamer.mapping",
			Doc:  `For RenameByMapping, an array like [{"oldName": "value.a", "newName": "b"}].`,
		},
		{
			Name: "max.batch.size", Type: connect.SettingInt, Default: "0",
			Doc: "The maximum number of operations in a request. 0 sets no limit.",
		},
		ignored("bulk.write.ordered"),
		ignored("max.num.retries"),
		ignored("retries.defer.timeout"),
		ignored("rate.limiting.every.n"),
		unsupported("rate.limiting.timeout", "0"),
		unsupported("field.renamer.regexp", "[]"),
		unsupported("field.value.transformer", ""),
		ignored("field.value.transformer.*"),
		unsupported("change.data.capture.handler.remove.null.values", "false"),
		unsupported("timeseries.timefield", ""),
		ignored("timeseries.*"),
	}
	types := []string{"", "none", "AllowList", "BlockList", "whitelist", "blacklist"}
	for _, side := range []string{"key", "value"} {
		partial := "document.id.strategy.partial." + side
		settings = append(settings, []connect.Setting{
			{Name: side + ".projection.type", Values: types, Doc: "The default of " + partial + ".projection.type."},
			{
				Name: side + ".projection.list",
				Type: connect.SettingList,
				Doc:  "The fields of the " + side + " for a projector.",
			},
			{
				Name:   partial + ".projection.type",
				Values: types,
				Doc:    "Whether the listed fields or the others form the ID.",
			},
			{
				Name: partial + ".projection.list",
				Type: connect.SettingList,
				Doc:  "The fields of the " + side + " for the ID.",
			},
			{
				Name: "namespace.mapper." + side + ".database.field",
				Doc:  "The field of the " + side + " with the database.",
			},
			{
				Name: "namespace.mapper." + side + ".collection.field",
				Doc:  "The field of the " + side + " with the collection.",
			},
		}...)
	}
	return settings
}

// topicConfigs holds the settings of a sink for each topic.
type topicConfigs struct {
	common    map[string]string
	overrides map[string]map[string]string
}

// newTopicConfigs checks the settings of all topics that the configuration names.
func newTopicConfigs(config *connect.Config) (*topicConfigs, error) {
	c := &topicConfigs{config.WithPrefix(""), map[string]map[string]string{}}
	settings := topicSettings()
	for key, value := range config.WithPrefix(overridePrefix) {
		topic, name := splitOverride(key, settings)
		if name == "" {
			return nil, connect.Invalidf(
				overridePrefix+key,
				"the key does not end with a setting that can be overridden",
			)
		}
		if c.overrides[topic] == nil {
			c.overrides[topic] = map[string]string{}
		}
		c.overrides[topic][name] = value
	}
	// The list has an empty name, which stands for all other topics, if the connector uses topics.regex.
	topics := slices.AppendSeq(strings.Split(workerSetting(config, "topics"), ","), maps.Keys(c.overrides))
	for _, topic := range topics {
		if _, err := c.writerFor(strings.TrimSpace(topic)); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// usesOffsetsAsIDs reports whether the documents of any topic have IDs that are derived from offsets.
func (c *topicConfigs) usesOffsetsAsIDs() bool {
	all := slices.AppendSeq([]map[string]string{c.common}, maps.Values(c.overrides))
	return slices.ContainsFunc(all, func(values map[string]string) bool {
		return simpleName(values["document.id.strategy"]) == "KafkaMetaDataStrategy"
	})
}

// splitOverride finds the longest setting at the end of a key, because the name of a topic may also contain dots.
func splitOverride(key string, settings []connect.Setting) (topic, name string) {
	for i, c := range key {
		if c == '.' && connect.Lookup(settings, key[i+1:]) != nil {
			return key[:i], key[i+1:]
		}
	}
	return "", ""
}

func (c *topicConfigs) writerFor(topic string) (*topicWriter, error) {
	values := maps.Clone(c.common)
	maps.Copy(values, c.overrides[topic])
	config, err := connect.NewConfig(topicSettings(), values)
	var w *topicWriter
	if err == nil {
		w, err = newTopicWriter(topic, config)
	}
	if mistake, ok := errors.AsType[*connect.SettingError](err); ok && c.overrides[topic][mistake.Name] != "" {
		mistake.Name = overridePrefix + topic + "." + mistake.Name
	}
	return w, err
}
