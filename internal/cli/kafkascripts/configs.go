package kafkascripts

func configsScript() script {
	return script{name: "kafka-configs", equivalent: "moldau configs"}
}
