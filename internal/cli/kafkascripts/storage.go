package kafkascripts

func storageScript() script {
	return script{name: "kafka-storage", equivalent: "moldau format"}
}
