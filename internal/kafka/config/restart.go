package config

import "time"

// restartKeys configure the safe restart of a node. Apache Kafka does not have them.
var restartKeys = []Key{
	{
		Name:       "moldau.shutdown.wait.ms",
		Type:       Int,
		Default:    int32(0),
		Validator:  atLeast(0),
		Importance: Medium,
		MoldauOnly: true,
		Doc: "How long a stopping node keeps serving until the controller confirms that every partition keeps " +
			"min.insync.replicas and the quorum keeps its majority. If 0, the node does not wait, or at most 5 " +
			"seconds if another broker is demoted.",
	},
	{
		Name:       "moldau.readiness.catch.up.timeout.ms",
		Type:       Int,
		Default:    int32(600_000),
		Validator:  atLeast(0),
		Importance: Low,
		MoldauOnly: true,
		Doc: "How long after its start a node fails /readyz because its replicas are not in sync yet. " +
			"If 0, /readyz does not wait for the node to catch up.",
	},
}

// RestartSettings holds the settings for the safe restart of a node.
type RestartSettings struct {
	ShutdownWait            time.Duration // moldau.shutdown.wait.ms
	ReadinessCatchUpTimeout time.Duration // moldau.readiness.catch.up.timeout.ms
}

func restartSettings(v values) RestartSettings {
	return RestartSettings{
		ShutdownWait:            v.duration("moldau.shutdown.wait.ms", time.Millisecond),
		ReadinessCatchUpTimeout: v.duration("moldau.readiness.catch.up.timeout.ms", time.Millisecond),
	}
}
