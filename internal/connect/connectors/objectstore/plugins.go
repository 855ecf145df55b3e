package objectstore

import (
	"slices"

	"moldau.dev/moldau/connect"
)

const (
	accessKeySetting   = "aws.access.key.id"
	secretKeySetting   = "aws.secret.access.key" //nolint:gosec // This is the name of a setting.
	exactlyOnceSetting = "moldau.exactly.once"
	diskSetting        = "moldau.buffer.disk.bytes"
)

// Plugins returns the S3 sink connectors.
func Plugins() []connect.Plugin {
	return []connect.Plugin{
		{
			Class: "io.confluent.connect.s3.S3SinkConnector", TaskClass: "io.confluent.connect.s3.S3SinkTask",
			Doc:      "Writes records to S3 as JSON, Avro, Parquet or raw bytes.",
			Settings: slices.Concat(commonSettings(), confluentSettings()), NewSink: newConfluent, IsExactlyOnce: true,
		},
		{
			Class:     "io.aiven.kafka.connect.s3.AivenKafkaConnectS3SinkConnector",
			TaskClass: "io.aiven.kafka.connect.s3.S3SinkTask",
			Doc:       "Writes records to S3 as CSV, JSON, Avro or Parquet.",
			Settings:  slices.Concat(commonSettings(), aivenSettings()), NewSink: newAiven, IsExactlyOnce: true,
		},
	}
}

func commonSettings() []connect.Setting {
	return []connect.Setting{
		{
			Name: accessKeySetting, Aliases: []string{"aws_access_key_id"}, Type: connect.SettingPassword,
			Doc: "The access key ID. Without it, the worker must allow its own credentials for the bucket.",
		},
		{
			Name: secretKeySetting, Aliases: []string{"aws_secret_access_key"}, Type: connect.SettingPassword,
			Doc: "The secret access key.",
		},
		{
			Name: "avro.codec", Default: "null", Values: []string{"null", "deflate", "snappy", "zstandard"},
			Doc: "The compression of the blocks in an Avro object.",
		},
		{
			Name: "connect.meta.data", Type: connect.SettingBool, Default: "true",
			Doc: "Add the names, versions and parameters of Connect's schemas to Avro schemas.",
		},
		{
			Name: "scrub.invalid.names", Type: connect.SettingBool, Default: "false",
			Doc: "Replace the characters that Avro does not allow in names.",
		},
		{
			Name: exactlyOnceSetting, Type: connect.SettingBool, Default: "true",
			Doc: "Store a plan before each upload, so that no record is written twice. This needs conditional " +
				"writes, and the permissions to list, read and delete objects.",
		},
		{
			Name: diskSetting, Type: connect.SettingLong, Default: "1073741824",
			Doc: "How many bytes of waiting records a task may keep in temporary files. Beyond that, it uploads early.",
		},
	}
}

const endpointDoc = "The URL of an S3-compatible server, or file:///DIRECTORY. The default is Amazon S3."
