//go:build e2e

package compat

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/test/harness/apachekafka"
)

// fileScenario writes deterministic records, so that the data directories can be compared after a clean shutdown. Each
// file is compared as one step.
type fileScenario struct {
	scenario
	// dirs lists the directories to compare, relative to the data directory.
	dirs []string
}

func fileScenarios() []fileScenario {
	return []fileScenario{
		{scenario{name: "Files: segments, indexes", run: fillSegments}, []string{"segments-0", "segments-1"}},
		{scenario{name: "Files: codecs", run: fillCodecs}, []string{"codecs-0"}},
		{scenario{name: "Files: idempotent producers", run: fillIdempotent}, []string{"idempotent-0"}},
		{scenario{name: "Files: deleted records", run: fillDeleted}, []string{"deleted-0"}},
		{
			scenario{name: "Files: committed offsets", run: fillOffsets},
			[]string{"__consumer_offsets-0", "__consumer_offsets-1", "__consumer_offsets-2", "__consumer_offsets-3"},
		},
		// This scenario compares the log directory's checkpoint files, which list the partitions that the scenarios
		// above have created.
		{scenario{name: "Files: checkpoints", run: func(*client) {}}, []string{"."}},
	}
}

// compareFiles runs the file scenarios on a new Apache Kafka broker and a new Moldau broker. It then stops both and
// compares their data directories.
func compareFiles(t *testing.T, install *apachekafka.Install) []result {
	t.Helper()
	kafka, moldau := startBoth(t, install)
	both := []*node{kafka, moldau}
	for _, s := range fileScenarios() {
		var wg sync.WaitGroup
		for _, n := range both {
			wg.Go(func() {
				if _, err := runOn(t.Context(), s.scenario, n); err != nil {
					t.Errorf("%s: %v", n.name, err)
				}
			})
		}
		wg.Wait()
	}
	kafka.stop()
	moldau.stop()
	if t.Failed() {
		t.FailNow()
	}
	var results []result
	for _, s := range fileScenarios() {
		t.Run(strings.TrimPrefix(s.name, "Files: "), func(t *testing.T) {
			var scripts [2]*script
			for i, n := range both {
				scripts[i] = newScript()
				for _, dir := range s.dirs {
					if err := scripts[i].readDir(n.dir, dir); err != nil {
						t.Fatal(err)
					}
				}
			}
			align(scripts)
			results = append(results, compareScripts(t, s.name, scripts))
		})
	}
	return results
}

// excludedDirs matches the partition directories that compareRemainingFiles skips:
//   - the metadata log and deleted partitions
//   - topics in which the broker sets timestamps or compresses records
//   - topics whose contents intentionally differ between Apache Kafka and Moldau
//   - __consumer_offsets-3, whose groups list the same partition twice in one OffsetCommit request
var excludedDirs = regexp.MustCompile(`^(__cluster_metadata-0|__consumer_offsets-3|.*-delete|(list-)?append-time-0|` +
	`codec-.*|(twice|surplus|deltas|marked)-0)$`)

// compareRemainingFiles stops both brokers and compares the partition directories that the scenarios have left.
func compareRemainingFiles(t *testing.T, kafka, moldau *node) result {
	t.Helper()
	kafka.stop()
	moldau.stop()
	both := []*node{kafka, moldau}
	var scripts [2]*script
	for i, n := range both {
		scripts[i] = newScript()
		entries, err := os.ReadDir(n.dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if !e.IsDir() || excludedDirs.MatchString(e.Name()) {
				continue
			}
			if err := scripts[i].readDir(n.dir, e.Name()); err != nil {
				t.Fatal(err)
			}
		}
	}
	align(scripts)
	return compareScripts(t, "Files: logs left by all scenarios", scripts)
}

// appendBatches produces the batches one at a time, and aborts the scenario if the broker rejects one.
func (c *client) appendBatches(topic string, id [16]byte, partition int32, batches ...[]byte) {
	for _, b := range batches {
		req := produce(topic, id, -1, nil)
		req.Topics[0].Partitions[0].Partition = partition
		req.Topics[0].Partitions[0].Records = b
		if code := c.callUnrecorded(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
			c.fail("produce to %s: %s", topic, codeName(code))
		}
	}
}

// fillSegments writes batches of many sizes that span several segments and index entries.
func fillSegments(c *client) {
	id := c.createTopic("segments", 2, "segment.bytes", "1048576", "index.interval.bytes", "512",
		"segment.index.bytes", "1024")
	for partition := range int32(2) {
		for i := range 400 {
			records := []rec{keyed(fmt.Sprint("key-", i), strings.Repeat("v", 1+(i*37)%(3000+2000*int(partition))))}
			for k := range i % 4 {
				records = append(records, rec{value: []byte(fmt.Sprint(i, k)), ms: int64(k * 7)})
			}
			b := newBatch(records...)
			// Vary the timestamps, so that some batches are older than the batch before them.
			b.FirstTimestamp += int64((i%11)*13 - i%3)
			b.MaxTimestamp += int64((i%11)*13 - i%3)
			c.appendBatches("segments", id, partition, encodeBatch(b))
		}
	}
}

// fillCodecs writes one batch per compression codec. The broker must store the batches unchanged.
func fillCodecs(c *client) {
	id := c.createTopic("codecs", 1)
	for attribute, codec := range []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(),
		kgo.ZstdCompression(),
	} {
		b := newBatch(value(strings.Repeat("some text ", 200)),
			rec{key: []byte("k"), headers: []kmsg.Header{{Key: "h", Value: []byte("v")}}}, rec{})
		if attribute > 0 {
			b = withCompression(b, codec, int16(attribute))
		}
		c.appendBatches("codecs", id, 0, encodeBatch(b))
	}
}

// fillIdempotent writes with two idempotent producers across a segment roll, which creates a producer snapshot.
func fillIdempotent(c *client) {
	id := c.createTopic("idempotent", 1, "segment.bytes", "1048576")
	first, second := c.newProducerID(), c.newProducerID()
	for i := range int32(12) {
		c.appendBatches("idempotent", id, 0,
			encodeBatch(withProducer(newBatch(value(strings.Repeat("a", 90_000)), value("b")), first, 0, 2*i)),
			encodeBatch(withProducer(newBatch(value("c")), second, int16(i/7), i%7)))
	}
}

// fillDeleted deletes the records of whole segments and of part of a segment.
func fillDeleted(c *client) {
	id := c.createTopic("deleted", 1, "segment.bytes", "1048576")
	for range 30 {
		c.appendBatches("deleted", id, 0, encodeBatch(newBatch(value(strings.Repeat("x", 100_000)), value("y"))))
	}
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.SetVersion(2)
	req.TimeoutMillis = 5000
	req.Topics = []kmsg.DeleteRecordsRequestTopic{{
		Topic:      "deleted",
		Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 0, Offset: 45}},
	}}
	c.callUnrecorded(req)
}

// fillOffsets writes records to __consumer_offsets. It commits offsets once without joining a group, and once as the
// only member of a group.
func fillOffsets(c *client) {
	c.createTopic("committed", 3)
	for _, group := range []string{"alone", "member"} {
		c.awaitCoordinator(group)
	}
	commit := func(group, member string, generation int32, partition int32, offset int64, metadata string) {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.SetVersion(8)
		req.Group = group
		req.MemberID = member
		req.Generation = generation
		req.Topics = []kmsg.OffsetCommitRequestTopic{{
			Topic: "committed",
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{
				{Partition: partition, Offset: offset, LeaderEpoch: -1, Metadata: kmsg.StringPtr(metadata)},
			},
		}}
		if code := c.callUnrecorded(req).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
			c.fail("commit: %s", codeName(code))
		}
	}
	for i := range int64(5) {
		commit("alone", "", -1, int32(i%3), i*10, fmt.Sprint("note ", i))
	}
	joined := c.completeJoin("member", "range")
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.SetVersion(5)
	sync.Group = "member"
	sync.MemberID = joined.MemberID
	sync.Generation = joined.Generation
	sync.ProtocolType = kmsg.StringPtr("consumer")
	sync.Protocol = kmsg.StringPtr("range")
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{
		MemberID:         joined.MemberID,
		MemberAssignment: []byte("assigned"),
	}}
	c.callUnrecorded(sync)
	commit("member", joined.MemberID, joined.Generation, 2, 77, "")
	leave := kmsg.NewPtrLeaveGroupRequest()
	leave.SetVersion(5)
	leave.Group = "member"
	leave.Members = []kmsg.LeaveGroupRequestMember{{MemberID: joined.MemberID}}
	c.callUnrecorded(leave)
	del := kmsg.NewPtrDeleteGroupsRequest()
	del.SetVersion(2)
	del.Groups = []string{"alone"}
	c.callUnrecorded(del)
}

// readDir records the contents of each file in a directory, for the comparison between Apache Kafka and Moldau. Each
// file is compared separately.
func (s *script) readDir(root, dir string) error {
	entries, err := os.ReadDir(filepath.Join(root, dir))
	if err != nil {
		return err
	}
	list := map[string]string{}
	var steps []step
	for _, entry := range entries {
		if entry.IsDir() || entry.Name() == ".lock" {
			continue
		}
		raw, err := os.ReadFile(filepath.Join(root, dir, entry.Name()))
		if err != nil {
			return err
		}
		list[entry.Name()] = fmt.Sprint(len(raw), " bytes")
		if dir == "." || strings.HasPrefix(dir, "__") || strings.HasSuffix(entry.Name(), ".snapshot") {
			// Do not compare the sizes of top-level files, files of internal topics and producer snapshots. They depend
			// on random IDs and on snapshot entries that the comparison ignores.
			list[entry.Name()] = "present"
		}
		steps = append(steps, step{name: filepath.Join(dir, entry.Name()), fields: fileFields(dir, entry.Name(), raw)})
	}
	s.steps = append(s.steps, step{name: dir, fields: list})
	s.steps = append(s.steps, steps...)
	return nil
}

// align makes the file lists of Apache Kafka and Moldau comparable. If a file is in only one list, align adds it to the
// other list and marks it as "missing". It then sorts both lists by file name.
func align(scripts [2]*script) {
	for i, s := range scripts {
		for _, theirs := range scripts[1-i].steps {
			if !slices.ContainsFunc(s.steps, func(ours step) bool { return ours.name == theirs.name }) {
				s.steps = append(s.steps, step{name: theirs.name, fields: map[string]string{"file": "missing"}})
			}
		}
	}
	for _, s := range scripts {
		slices.SortFunc(s.steps, func(a, b step) int { return strings.Compare(a.name, b.name) })
	}
}

// fileFields parses a file according to its type and returns its contents as named fields.
func fileFields(dir, name string, raw []byte) map[string]string {
	switch {
	case strings.HasPrefix(dir, "__consumer_offsets") && strings.HasSuffix(name, ".log"):
		return offsetsFields(raw)
	case strings.HasSuffix(name, ".log"):
		return logFields(raw)
	case strings.HasPrefix(dir, "__") && strings.HasSuffix(name, "index"):
		return map[string]string{"size": "depends on random ids"}
	case strings.HasSuffix(name, ".index"):
		return entryFields(raw, 8)
	case strings.HasSuffix(name, ".timeindex"):
		return entryFields(raw, 12)
	case strings.HasSuffix(name, ".snapshot"):
		return snapshotFields(raw)
	case name == "meta.properties" || name == "partition.metadata" || strings.HasSuffix(name, "-checkpoint"):
		return lineFields(raw)
	case name == ".kafka_cleanshutdown":
		return jsonFields(raw)
	}
	return map[string]string{"bytes": hex.EncodeToString(raw)}
}

// logFields returns the batches of a log segment in hexadecimal, keyed by file position.
func logFields(raw []byte) map[string]string {
	fields := map[string]string{}
	for position := 0; position+12 <= len(raw); {
		size := min(12+int(binary.BigEndian.Uint32(raw[position+8:])), len(raw)-position)
		fields[fmt.Sprintf("batch at %d", position)] = hex.EncodeToString(raw[position : position+size])
		position += size
	}
	return fields
}

// snapshotFields returns the last entry of each producer in a producer snapshot. Apache Kafka uses only that entry.
func snapshotFields(raw []byte) map[string]string {
	const header, entry = 2 + 4 + 4, 8 + 2 + 4 + 8 + 4 + 8 + 4 + 8
	if len(raw) < header || (len(raw)-header)%entry != 0 ||
		int(binary.BigEndian.Uint32(raw[6:])) != (len(raw)-header)/entry ||
		binary.BigEndian.Uint32(raw[2:]) != crc32.Checksum(raw[6:], crc32.MakeTable(crc32.Castagnoli)) {
		return map[string]string{"broken": hex.EncodeToString(raw)}
	}
	fields := map[string]string{"version": fmt.Sprint(binary.BigEndian.Uint16(raw))}
	for e := range slices.Chunk(raw[header:], entry) {
		fields[fmt.Sprintf("producer %d", binary.BigEndian.Uint64(e))] = hex.EncodeToString(e)
	}
	return fields
}

// entryFields returns the fixed-size entries of an index file and any trailing bytes.
func entryFields(raw []byte, size int) map[string]string {
	fields := map[string]string{"surplus": hex.EncodeToString(raw[len(raw)-len(raw)%size:])}
	for i := 0; i+size <= len(raw); i += size {
		fields[fmt.Sprintf("entry %d", i/size)] = hex.EncodeToString(raw[i : i+size])
	}
	return fields
}

// generatedValue matches the lines of text files that contain a randomly generated ID.
var generatedValue = regexp.MustCompile(`^((?:directory\.id|topic_id): ?|directory\.id=|cluster\.id=).*$`)

// lineFields returns the lines of a text file as an unordered set.
func lineFields(raw []byte) map[string]string {
	fields := map[string]string{}
	for lines := bufio.NewScanner(bytes.NewReader(raw)); lines.Scan(); {
		line := lines.Text()
		if strings.HasPrefix(line, "__cluster_metadata") || strings.HasPrefix(line, "#") {
			// Skip comment lines and entries for the metadata log, which differ between Apache Kafka and Moldau.
			continue
		}
		fields[generatedValue.ReplaceAllString(line, "$1...")] = "present"
	}
	return fields
}

func jsonFields(raw []byte) map[string]string {
	var object map[string]any
	if err := json.Unmarshal(raw, &object); err != nil {
		return map[string]string{"json": err.Error()}
	}
	fields := map[string]string{}
	for key, value := range object {
		// Compare only the type of each JSON value. The file holds the broker epoch, which is an offset in the metadata
		// log and differs between Apache Kafka and Moldau.
		fields[key] = fmt.Sprintf("%T", value)
	}
	return fields
}

var randomID = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)

// offsetsFields returns the records of a __consumer_offsets segment, with broker timestamps and the random parts of
// member IDs masked.
func offsetsFields(raw []byte) map[string]string {
	fields := map[string]string{}
	for n := 0; len(raw) > 12; n++ {
		size := 12 + int(binary.BigEndian.Uint32(raw[8:]))
		var b kmsg.RecordBatch
		if err := b.ReadFrom(raw[:size]); err != nil {
			fields[fmt.Sprintf("batch %d", n)] = err.Error()
			return fields
		}
		raw = raw[size:]
		name := fmt.Sprintf("batch %d", n)
		fields[name] = fmt.Sprintf("offset %d epoch %d attributes %d last %d producer %d/%d/%d records %d",
			b.FirstOffset, b.PartitionLeaderEpoch,
			b.Attributes, b.LastOffsetDelta, b.ProducerID, b.ProducerEpoch, b.FirstSequence, b.NumRecords)
		reader := kbin.Reader{Src: b.Records}
		var records []string
		for range b.NumRecords {
			record := kbin.Reader{Src: reader.Span(int(reader.Varint()))}
			attributes := record.Int8()
			_ = record.Varlong()
			_ = record.Varint()
			key, value := record.VarintBytes(), record.VarintBytes()
			records = append(records,
				fmt.Sprintf("attributes %d %s headers %d", attributes, offsetsRecord(key, value), record.Varint()))
		}
		// Sort the records, because Kafka writes those of one __consumer_offsets batch in hash map order.
		slices.Sort(records)
		fields[name+" records"] = strings.Join(records, "; ")
	}
	return fields
}

// offsetsRecord formats the key and value of a __consumer_offsets record. It replaces the parts that differ between
// runs, such as timestamps, with constants, and keeps all other bytes for comparison.
func offsetsRecord(key, value []byte) string {
	if len(key) < 2 {
		return hex.EncodeToString(key) + " = " + hex.EncodeToString(value)
	}
	switch kind := binary.BigEndian.Uint16(key); {
	case kind <= 1 && value != nil:
		var v kmsg.OffsetCommitValue
		if err := v.ReadFrom(value); err != nil {
			return err.Error()
		}
		if v.CommitTimestamp > startMillis {
			v.CommitTimestamp = 1
		}
		if v.ExpireTimestamp > startMillis {
			v.ExpireTimestamp = 1
		}
		if v.TopicID != ([16]byte{}) {
			v.TopicID = [16]byte{1}
		}
		value = v.AppendTo(nil)
	case kind == 2 && value != nil:
		var v kmsg.GroupMetadataValue
		if err := v.ReadFrom(value); err != nil {
			return err.Error()
		}
		if v.CurrentStateTimestamp > startMillis {
			v.CurrentStateTimestamp = 1
		}
		if v.Leader != nil {
			v.Leader = kmsg.StringPtr(randomID.ReplaceAllString(*v.Leader, "random"))
		}
		for i := range v.Members {
			v.Members[i].MemberID = randomID.ReplaceAllString(v.Members[i].MemberID, "random")
		}
		// Sort the group's members, because Kafka writes them in hash map order.
		sortBy(v.Members, func(m kmsg.GroupMetadataValueMember) string { return m.MemberID })
		value = v.AppendTo(nil)
	case (kind == 6 || kind == 12 || kind == 20) && len(value) == 17:
		// Keep the assignment epoch, and drop the tagged field with the assignment timestamp.
		value = value[:9]
	}
	return fmt.Sprintf("key %q value %q", key, value)
}

// The file comparison must detect a difference of a single byte.
func TestFileComparisonDetectsDifferences(t *testing.T) {
	batch := encodeBatch(newBatch(value("a"), value("b")))
	other := bytes.Clone(batch)
	other[len(other)-2] ^= 1
	for name, pair := range map[string][2][]byte{
		"00000000000000000000.log":       {batch, other},
		"00000000000000000000.index":     {make([]byte, 16), append(make([]byte, 15), 1)},
		"00000000000000000000.timeindex": {make([]byte, 12), append(make([]byte, 12), 0)},
		"leader-epoch-checkpoint":        {[]byte("0\n1\n0 0\n"), []byte("0\n1\n1 0\n")},
		"00000000000000000007.snapshot":  {{1, 2}, {1, 3}},
	} {
		if maps.Equal(fileFields("t-0", name, pair[0]), fileFields("t-0", name, pair[1])) {
			t.Errorf("%s: different contents compare as equal", name)
		}
	}
	got := slices.Sorted(maps.Keys(lineFields([]byte("version: 0\ntopic_id: abc\n"))))
	if !slices.Equal(got, []string{"topic_id: ...", "version: 0"}) {
		t.Errorf("partition.metadata: got fields %q", got)
	}
}
