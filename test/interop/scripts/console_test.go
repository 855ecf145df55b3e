//go:build e2e

package scripts

import "testing"

func TestConsoleProducer(t *testing.T) {
	const (
		produce = "kafka-console-producer $B --topic "
		parse   = " --reader-property parse.key=true --reader-property parse.headers=true"
	)
	// read prints the first count records of a partition with all their fields.
	read := func(topic, partition, count string) string {
		return "kafka-console-consumer $B --from-beginning --property print.key=true --property print.headers=true " +
			"--property null.literal=NIL --topic " + topic + " --partition " + partition + " --max-messages " + count
	}
	startCluster(t).compare(t, []testCase{
		{line: produce + "a$TWIN", stdin: "one\n\nwindows\r\nmac\rlast", effect: read("a$TWIN", "0", "5")},
		{
			line:  produce + "b$TWIN --compression-codec --reader-property null.marker=~" + parse,
			stdin: "h:1,g:~,\tk\tv\tw\n~\t~\t~\nh:\t\t\n", effect: read("b$TWIN", "0", "3"),
		},
		{
			line:  produce + "c$TWIN --reader-property ignore.error=true --request-required-acks 1" + parse,
			stdin: "plain\nh\tv\n", effect: read("c$TWIN", "0", "2"),
		},
		{line: produce + "d$TWIN" + parse, stdin: "no delimiter\n", fails: true},
		{
			line:  produce + "e$TWIN --reader-config $FILE",
			file:  "parse.key=true\nkey.separator=\\ \n",
			setup: []string{"kafka-topics $B --create --topic e$TWIN --partitions 7"},
			stdin: "a 1\nb 2\nc 3\nd 4\nlonger-key 5\na 6\n", effect: "kafka-get-offsets $B --topic e$TWIN",
		},
		{line: produce + "'a b'", stdin: "x\n"},
		{line: produce + "'a b' --sync", stdin: "x\n", fails: true},
		{line: "kafka-console-producer $B", fails: true, stderr: true},
	})
}

func TestConsoleConsumerAndGetOffsets(t *testing.T) {
	c := startCluster(t)
	c.mustRun(t, "kafka-topics $B --create --topic wide --partitions 12")
	c.runScript(t, "h:1,g:2\tk1\tAAAAAAAA\n~\t~\tBBBBBBBB\nh:~\tk3\tshort\n", splitWords(c.expand(
		"kafka-console-producer $B --topic t --sync --property parse.key=true --property parse.headers=true "+
			"--property null.marker=~", "")))
	const (
		consume      = "kafka-console-consumer $B --topic t "
		fromStart    = consume + "--partition 0 --from-beginning "
		property     = " --formatter-property "
		deserializer = " --value-deserializer org.apache.kafka.common.serialization."
		offsets      = "kafka-get-offsets $B "
	)
	c.compare(t, []testCase{
		{line: consume + "--from-beginning --max-messages 3"},
		{line: "kafka-console-consumer $B --include t|wide --from-beginning --max-messages 3"},
		{line: consume + "--partition 0 --offset 1 --max-messages 1"},
		{line: consume + "--partition 0 --timeout-ms 300"},
		{line: fromStart + "--max-messages 3" + property + "print.key=true" + property + "print.headers=true" +
			property + "print.timestamp=true" + property + "print.offset=true" + property + "print.partition=true" +
			property + "print.epoch=true"},
		{line: fromStart + "--max-messages 3" + property + "print.key=true" + property + "key.separator=" +
			property + "line.separator=;" + property + "null.literal=-"},
		{line: fromStart + "--max-messages 2" + deserializer + "DoubleDeserializer"},
		{line: fromStart + "--max-messages 3" + deserializer + "LongDeserializer", fails: true},
		{line: fromStart + "--max-messages 3 --skip-message-on-error" + deserializer + "LongDeserializer"},
		{
			line:   consume + "--group $TWIN --from-beginning --max-messages 2",
			effect: consume + "--group $TWIN --max-messages 1",
		},
		{line: consume + "--offset 1", fails: true, stderr: true},
		{line: consume + "--partition 0 --group g", fails: true, stderr: true},
		{line: consume + "--include t", fails: true, stderr: true},
		{line: offsets},
		{line: offsets + "--exclude-internal-topics --time earliest"},
		{line: offsets + "--topic t --time max-timestamp"},
		{line: offsets + "--topic t --time 99999999999999"},
		{line: offsets + "--topic w.* --partitions 2,10"},
		{line: offsets + "--topic-partitions t,wide:1-3,wide:10-,:-1"},
		{line: offsets + "--topic missing", fails: true, stderr: true},
	})
}
