package kafkascripts

func logDirsScript() script {
	return script{name: "kafka-log-dirs", equivalent: "moldau cluster log-dirs"}
}
