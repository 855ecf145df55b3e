package protocol

import "testing"

// KeyName must return Kafka's current names, also for the APIs that kmsg spells in Go style or by an older name.
func TestKeyNamesMatchKafka(t *testing.T) {
	for key, want := range map[int16]string{
		0:               "Produce",
		17:              "SaslHandshake",
		22:              "InitProducerId",
		29:              "DescribeAcls",
		36:              "SaslAuthenticate",
		45:              "AlterPartitionReassignments",
		50:              "DescribeUserScramCredentials",
		67:              "AllocateProducerIds",
		-1:              "API -1",
		MaxKey + 1:      "API 95",
		RaftMessagesKey: "RaftMessages",
	} {
		if got := KeyName(key); got != want {
			t.Errorf("KeyName(%d) = %s, want %s", key, got, want)
		}
	}
}
