package kafkascripts

func getOffsetsScript() script {
	return script{name: "kafka-get-offsets", equivalent: "moldau topics offsets"}
}
