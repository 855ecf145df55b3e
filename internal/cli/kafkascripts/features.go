package kafkascripts

func featuresScript() script {
	return script{name: "kafka-features", equivalent: "moldau cluster features"}
}
