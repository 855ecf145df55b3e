package kafkascripts

func consoleProducerScript() script {
	return script{name: "kafka-console-producer", equivalent: "moldau produce"}
}
