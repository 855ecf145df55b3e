package config

// These are the plug-ins of tiered storage whose formats Moldau has built in.
const (
	// LocalTieredStorageClass and AivenStorageClass are values of remote.log.storage.manager.class.name.
	LocalTieredStorageClass = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage"
	AivenStorageClass       = "io.aiven.kafka.tieredstorage.RemoteStorageManager"
	// TopicMetadataManagerClass is the default of remote.log.metadata.manager.class.name.
	TopicMetadataManagerClass = "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"
)
