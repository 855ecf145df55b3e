package kafkascripts

func serverStartScript() script {
	return script{name: "kafka-server-start", equivalent: "moldau start"}
}
