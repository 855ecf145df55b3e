package kafkascripts

func leaderElectionScript() script {
	return script{name: "kafka-leader-election", equivalent: "moldau partitions elect"}
}
