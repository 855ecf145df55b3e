package kafkascripts

func topicsScript() script {
	return script{name: "kafka-topics", equivalent: "moldau topics"}
}
