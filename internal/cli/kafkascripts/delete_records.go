package kafkascripts

func deleteRecordsScript() script {
	return script{name: "kafka-delete-records", equivalent: "moldau topics delete-records"}
}
