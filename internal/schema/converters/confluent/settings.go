package confluent

import (
	"slices"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/security/tlsconfig"
)

const (
	strategyPackage = "io.confluent.kafka.serializers.subject."
	keepNullKey     = "ignore.default.for.nullables"
)

func flag(name, fallback, doc string) connect.Setting {
	return connect.Setting{Name: name, Type: connect.SettingBool, Default: fallback, Doc: doc}
}

// declare returns settings that have the same default and support.
func declare(support connect.Support, fallback string, names ...string) (settings []connect.Setting) {
	for _, name := range names {
		settings = append(settings, connect.Setting{Name: name, Default: fallback, Support: support})
	}
	return settings
}

func scrubSetting() connect.Setting {
	return flag("scrub.invalid.names", "false", "Replace the characters in names that the format does not allow.")
}

func commonSettings() []connect.Setting {
	strategy := func(part string) connect.Setting {
		return connect.Setting{
			Name: part + ".subject.name.strategy", Default: strategyPackage + "TopicNameStrategy",
			Values: []string{
				strategyPackage + "TopicNameStrategy", strategyPackage + "RecordNameStrategy",
				strategyPackage + "TopicRecordNameStrategy",
			},
			Doc: "How the subject of a " + part + " is named: after the topic, the record's name, or both.",
		}
	}
	const idPackage = "io.confluent.kafka.serializers.schema.id."
	return slices.Concat(
		[]connect.Setting{
			flag(
				"auto.register.schemas",
				"true",
				"Register new schemas. It takes precedence over the next two settings.",
			),
			{Name: "use.schema.id", Type: connect.SettingInt, Default: "-1", Min: -1, Doc: "Write with this schema."},
			flag("use.latest.version", "false", "Write and read with the latest version of the subject."),
			flag("id.compatibility.strict", "true", "Check that use.schema.id is compatible with the record's schema."),
			flag(
				"latest.compatibility.strict",
				"true",
				"Check that the latest version is compatible with the record's.",
			),
			flag("normalize.schemas", "false", "Let the registry normalize schemas."),
			flag(keepNullKey, "true",
				"Keep null in an optional field that has a default. Confluent's default is false."),
			strategy("key"),
			strategy("value"),
		},
		clientSettings(), tlsconfig.ClientSettings(tlsPrefix),
		declare(connect.Unsupported, "", "use.schema.guid", "use.latest.with.metadata", "schema.format", "proxy.host",
			"rule.executors", "rule.actions", "bearer.auth.issuer.endpoint.url", "bearer.auth.custom.provider.class"),
		declare(connect.Unsupported, "false", "generalized.sum.type.support", "propagate.schema.tags"),
		declare(connect.Unsupported, "-1", "latest.cache.ttl.sec"),
		declare(connect.Unsupported, "DISABLED", "validation.rules.execution"),
		declare(connect.Unsupported, "STATIC_TOKEN", "bearer.auth.credentials.source"),
		declare(connect.Unsupported, "io.confluent.kafka.serializers.context.NullContextNameStrategy",
			"context.name.strategy"),
		declare(connect.Unsupported, idPackage+"PrefixSchemaIdSerializer", "*.schema.id.serializer"),
		declare(connect.Unsupported, "", "bearer.auth.logical.cluster", "bearer.auth.identity.pool.id"),
		declare(connect.Ignored, "", "schemas.enable", "converter.type", "schemas.cache.config", "latest.cache.size",
			"max.schemas.per.subject", "schema.registry.url.randomize", "proxy.port", "schema.reflection",
			"*.schema.id.deserializer", "rule.service.loader.enable", "rule.metrics.enable", "validation.rules.*"),
	)
}

func clientSettings() []connect.Setting {
	millis := func(name, fallback, doc string) connect.Setting {
		return connect.Setting{Name: name, Type: connect.SettingInt, Default: fallback, Doc: doc}
	}
	return []connect.Setting{
		{
			Name: urlKey,
			Type: connect.SettingList,
			Doc:  "The URLs of the registry. The default is the worker's registry.",
		},
		{
			Name: "basic.auth.credentials.source", Aliases: []string{"schema.registry.basic.auth.credentials.source"},
			Default: "URL", Values: []string{"URL", "USER_INFO"},
			Doc: "Take the user and the password from the URL, or from basic.auth.user.info.",
		},
		{
			Name: "basic.auth.user.info", Aliases: []string{"schema.registry.basic.auth.user.info"},
			Type: connect.SettingPassword, Doc: "The credentials in the form user:password.",
		},
		{Name: "bearer.auth.token", Type: connect.SettingPassword, Doc: "A bearer token for the registry."},
		{Name: "request.header.*", Type: connect.SettingPassword, Doc: "Further HTTP headers."},
		millis("http.connect.timeout.ms", "60000", "With http.read.timeout.ms, the time limit of a request."),
		millis("http.read.timeout.ms", "60000", "With http.connect.timeout.ms, the time limit of a request."),
		{
			Name:    "max.retries",
			Type:    connect.SettingInt,
			Default: "3",
			Doc:     "How often to repeat a request in an outage.",
		},
		millis("retries.wait.ms", "1000", "The delay before the first retry. It doubles with each retry."),
		millis("retries.max.wait.ms", "20000", "The maximum delay between retries."),
	}
}
