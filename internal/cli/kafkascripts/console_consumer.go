package kafkascripts

func consoleConsumerScript() script {
	return script{name: "kafka-console-consumer", equivalent: "moldau consume"}
}
