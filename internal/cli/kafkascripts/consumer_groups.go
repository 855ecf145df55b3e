package kafkascripts

func consumerGroupsScript() script {
	return script{name: "kafka-consumer-groups", equivalent: "moldau groups"}
}
