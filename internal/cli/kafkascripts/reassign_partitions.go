package kafkascripts

func reassignPartitionsScript() script {
	return script{name: "kafka-reassign-partitions", equivalent: "moldau partitions"}
}
