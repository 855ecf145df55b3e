package kafkascripts

func clusterScript() script {
	return script{name: "kafka-cluster", equivalent: "moldau cluster"}
}
