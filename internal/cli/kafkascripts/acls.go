package kafkascripts

func aclsScript() script {
	return script{name: "kafka-acls", equivalent: "moldau acls"}
}
