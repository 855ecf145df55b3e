package kafkascripts

func metadataQuorumScript() script {
	return script{name: "kafka-metadata-quorum", equivalent: "moldau quorum"}
}
