package kafkascripts

func brokerAPIVersionsScript() script {
	return script{name: "kafka-broker-api-versions", equivalent: "moldau cluster api-versions"}
}
